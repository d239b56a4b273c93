//! The certificates and keys of a control plane. kubeadm cannot continue from half a key pair, so it creates them in a staging directory.
//! They are then installed one by one, because the pki directory may hold the administrator's files too, or be a mount point.

use super::command::phase;
use super::config::Config;
use super::layout::SHARED_KEYS;
use super::{encryption, security, trust};
use crate::context::Context;
use crate::etcd::standalone::certificates::LEAF_VALIDITY;
use crate::host::files;
use crate::host::key_pair::Pair;
use crate::paths::Paths;
use crate::state::{next_keys, restored_keys};
use quorate_pki::{Ca, Leaf, Usage};
use quorate_proto::kubeadm::security::{ENCRYPTION_CONFIG, names};
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use zeroize::Zeroizing;

/// The files that all control planes of a cluster share, by path relative to the pki directory.
pub type SharedKeys = BTreeMap<String, Zeroizing<Vec<u8>>>;

/// Installed last: when it exists, all the other files do.
const CA_KEY: &str = "ca.key";
/// Each CA with the pairs that it signs, relative to the pki directory.
pub const PAIRS: [(&str, &[&str]); 3] = [
    ("ca", &["apiserver", "apiserver-kubelet-client"]),
    ("front-proxy-ca", &["front-proxy-client"]),
    (
        "etcd/ca",
        &[
            "apiserver-etcd-client",
            "etcd/server",
            "etcd/peer",
            "etcd/healthcheck-client",
        ],
    ),
];
/// Shared files that only some clusters have.
const OPTIONAL_KEYS: [&str; 2] = [encryption::FILE, next_keys::FILE];

/// A stem may include a subdirectory, as in `etcd/peer`.
pub fn pair(paths: &Paths, stem: &str) -> Pair {
    match stem.split_once('/') {
        Some((folder, stem)) => Pair::new(paths.pki().join(folder), stem),
        None => Pair::new(paths.pki(), stem),
    }
}

/// The stems of the pairs that a CA signs.
pub fn signed_by(ca: &str) -> &'static [&'static str] {
    PAIRS.iter().find(|it| it.0 == ca).map_or(&[], |it| it.1)
}

/// Every key and certificate of a control plane, by path below the pki directory.
pub fn file_names() -> impl Iterator<Item = String> {
    let pair = |stem: &str| [format!("{stem}.key"), format!("{stem}.crt")];
    let leaves = PAIRS
        .into_iter()
        .flat_map(|it| it.1)
        .copied()
        .flat_map(pair);
    leaves.chain(
        SHARED_KEYS
            .into_iter()
            .chain(OPTIONAL_KEYS)
            .chain([trust::SIGNER])
            .map(str::to_owned),
    )
}

/// Reads this node's shared keys. `None` if it has no CA key.
pub fn read_shared(paths: &Paths) -> Result<Option<SharedKeys>, Problem> {
    if !paths.pki().join(CA_KEY).exists() {
        return Ok(None);
    }
    let mut found = SharedKeys::new();
    let optional = OPTIONAL_KEYS
        .into_iter()
        .filter(|it| paths.pki().join(it).exists());
    for name in SHARED_KEYS.into_iter().chain(optional) {
        let bytes = files::read(&paths.pki().join(name))?;
        found.insert(name.to_owned(), Zeroizing::new(bytes));
    }
    Ok(Some(found))
}

/// The keys of the backup, if the cluster is restored from one.
pub fn restored(context: &Context) -> Result<Option<SharedKeys>, Problem> {
    let keys = |_| validate_shared(&restored_keys::load(&context.paths)?.files);
    context.restored_snapshot().map(keys).transpose()
}

/// Validates the keys that an order carries. They must be exactly the shared keys.
pub fn validate_shared(material: &BTreeMap<String, Vec<u8>>) -> Result<SharedKeys, Problem> {
    let expected = SHARED_KEYS.iter().copied().collect();
    let given: std::collections::BTreeSet<&str> = material
        .keys()
        .map(String::as_str)
        .filter(|it| !OPTIONAL_KEYS.contains(it))
        .collect();
    if given != expected {
        return Err(Problem::new(
            Code::JoinMaterial,
            "the order does not contain the expected set of shared control plane keys",
        )
        .because("the coordinator and the agent run different versions"));
    }
    Ok(material
        .iter()
        .map(|(name, bytes)| (name.clone(), Zeroizing::new(bytes.clone())))
        .collect())
}

/// Issues and installs the node's certificates. They are signed by the shared CAs, or by new CAs if there are none.
pub async fn issue(
    context: &Context,
    config: &Config,
    shared: Option<&SharedKeys>,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let staged = paths.staged_pki();
    files::remove_tree(&staged)?;
    files::make_folder(&staged.join("etcd"), 0o755)?;
    for (name, bytes) in shared.into_iter().flatten() {
        files::write_atomic(&staged.join(name), bytes, mode(name))?;
    }
    let folder = staged.display().to_string();
    if shared.is_none_or(|it| !it.contains_key("sa.key")) {
        // `certs all` keeps a key that exists.
        let text = config.for_service_account_key(&folder);
        phase(context, &["certs", "sa"], &text).await?;
        if names(&context.cluster()?.kubeadm_documents, ENCRYPTION_CONFIG) {
            encryption::create(&staged, Some(encryption::provider("first")))?;
        }
    }
    let text = config.for_certificates(&folder);
    phase(context, &["certs", "all"], &text).await?;
    if context.has_external_etcd() {
        issue_etcd_client(&staged)?;
    }
    install(paths)?;
    security::write_files(context)
}

fn install(paths: &Paths) -> Result<(), Problem> {
    let staged = paths.staged_pki();
    let pki = paths.pki();
    let read = |file: PathBuf| files::read_optional(&file).map(|it| it.map(Zeroizing::new));
    files::make_folder(&pki.join("etcd"), 0o755)?;
    // An interrupted install must not leave the keys of two clusters looking like a complete set.
    if read(pki.join(CA_KEY))? != read(staged.join(CA_KEY))? {
        files::remove(&pki.join(CA_KEY))?;
    }
    let others = file_names().filter(|name| name != CA_KEY);
    for name in others.chain([CA_KEY.to_owned()]) {
        match read(staged.join(&name))? {
            Some(bytes) => files::write_atomic(&pki.join(&name), &bytes, mode(&name))?,
            None => files::remove(&pki.join(&name))?,
        }
    }
    files::remove_tree(&staged)
}

/// Removes kubeadm's certificates and keys, and no other file.
pub fn remove(paths: &Paths) -> Result<(), Problem> {
    let pki = paths.pki();
    for name in [CA_KEY.to_owned()].into_iter().chain(file_names()) {
        files::remove(&pki.join(name))?;
    }
    for folder in [&pki, &pki.join("etcd")] {
        files::remove_entries(folder, |name| name.starts_with(files::TEMP_PREFIX))?;
    }
    files::remove_if_empty(&pki.join("etcd"));
    files::remove_tree(&paths.staged_pki())
}

/// The file modes that kubeadm uses. Only root can read keys.
fn mode(name: &str) -> u32 {
    if name.ends_with(".crt") { 0o644 } else { 0o600 }
}

/// Loads a CA with its key. `name` is its path below the pki directory, without the extension.
pub fn load_ca(paths: &Paths, name: &str) -> Result<Ca, Problem> {
    load_ca_at(&paths.pki().join(name))
}

pub fn load_ca_at(stem: &Path) -> Result<Ca, Problem> {
    let certificate = &stem.with_extension("crt");
    let key = &stem.with_extension("key");
    let location = key.display().to_string();
    let Some(bytes) = files::read_optional(key)? else {
        return Err(
            Problem::new(Code::AuthorityMissing, "this node does not have the CA key")
                .at(location)
                .because("the node is not a control plane, or the cluster uses an external CA"),
        );
    };
    let text = Zeroizing::new(String::from_utf8(bytes).unwrap_or_default());
    let ca = Ca::load(&files::read_text(certificate)?, &text);
    ca.map(Ca::of_cluster).map_err(|error| {
        Problem::new(
            Code::Certificates,
            format!("cannot sign with the CA: {error}"),
        )
        .at(location)
    })
}

/// The etcd CA under kubeadm's file names, if an etcd node exported the material. It then has nothing else.
pub fn only_etcd_ca(material: &BTreeMap<String, Vec<u8>>) -> Option<SharedKeys> {
    let renamed = |(name, bytes): (&String, &Vec<u8>)| {
        (format!("etcd/{name}"), Zeroizing::new(bytes.clone()))
    };
    let pair = || material.iter().filter(|it| it.0 != next_keys::FILE);
    pair()
        .map(|it| it.0)
        .eq(["ca.crt", CA_KEY])
        .then(|| pair().map(renamed).collect())
}

/// kubeadm issues no etcd certificates for an external etcd.
fn issue_etcd_client(folder: &Path) -> Result<(), Problem> {
    let failed = |error| {
        Problem::new(
            Code::Certificates,
            format!("cannot issue the API server's etcd client certificate: {error}"),
        )
    };
    let key = Zeroizing::new(files::read_text(&folder.join("etcd/ca.key"))?);
    let ca = Ca::load(&files::read_text(&folder.join("etcd/ca.crt"))?, &key).map_err(failed)?;
    let leaf = Leaf::new("kube-apiserver-etcd-client", Usage::Client, LEAF_VALIDITY);
    let pair = ca
        .of_cluster()
        .issue(&leaf, SystemTime::now())
        .map_err(failed)?;
    let stem = folder.join("apiserver-etcd-client");
    files::write_atomic(&stem.with_extension("key"), pair.key_pem.as_bytes(), 0o600)?;
    files::write_atomic(
        &stem.with_extension("crt"),
        pair.issued.cert_pem.as_bytes(),
        0o644,
    )
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_all_of_the_shared_keys_and_nothing_else() {
        let all: BTreeMap<String, Vec<u8>> = SHARED_KEYS
            .iter()
            .map(|name| ((*name).to_owned(), vec![1]))
            .collect();
        assert_eq!(validate_shared(&all).unwrap().len(), SHARED_KEYS.len());

        let mut less = all.clone();
        less.remove("sa.key");
        let mut more = all.clone();
        more.insert("../../shadow".to_owned(), vec![]);
        let mut other = less.clone();
        other.insert("../sa.key".to_owned(), vec![]);
        for wrong in [less, more, other] {
            assert_eq!(validate_shared(&wrong).unwrap_err().code, "join-material");
        }
    }

    #[test]
    fn only_root_can_read_keys() {
        assert_eq!(mode("ca.crt"), 0o644);
        for name in ["ca.key", "sa.pub", "etcd/ca.key"] {
            assert_eq!(mode(name), 0o600);
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn installing_keeps_the_administrators_files_in_a_mounted_directory() {
        use crate::host::files::testing::{bind, in_mount_namespace, touch};
        in_mount_namespace(|root| {
            let paths = crate::paths::Paths::under(root);
            let own = ["oidc-ca.pem", "etcd/backup.crt", "webhooks/client.key"];
            for name in own {
                touch(&root.join("disk").join(name));
            }
            bind(&root.join("disk"), &paths.pki());
            for content in ["first try", "second try"] {
                for name in file_names() {
                    let file = paths.staged_pki().join(name);
                    files::write_atomic(&file, content.as_bytes(), 0o600).unwrap();
                }
                install(&paths).unwrap();
                let read = |name: &str| files::read_text(&paths.pki().join(name)).unwrap();
                assert!(file_names().all(|name| read(&name) == content));
                assert!(own.iter().all(|name| read(name) == "content"));
                assert!(!paths.staged_pki().exists());
            }
        });
    }
}
