//! Which keys of a backup read its Secrets, and whether a cluster file keeps them (pure).

use super::archive::Contents;
use quorate_proto::kubeadm::encryption::{FLAG, Key, keys};
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::kubeadm::security::ENCRYPTION_CONFIG;
use quorate_proto::v1::{Code, Defaults, FlagFileKind, Problem};
use quorate_spec::encryption::{listed, path};
use quorate_spec::file::ClusterFile;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// An encryption configuration.
pub struct Configuration {
    /// On a control plane.
    pub path: PathBuf,
    /// `None` if a restore does not bring the file.
    pub content: Option<Vec<u8>>,
}

/// What the API servers had at the time of the backup. `lost` is the backup's cluster file, and `defaults` are its cluster's.
pub fn of_backup(
    contents: &Contents,
    lost: &ClusterFile,
    defaults: Defaults,
) -> Option<Configuration> {
    match contents.flag_files.iter().find(|file| file.flag == FLAG) {
        Some(file) => Some(Configuration {
            path: PathBuf::from(&file.path),
            content: Some(file.content.clone()),
        }),
        None => restored(contents, lost, &contents.attachments, defaults),
    }
}

/// What the API servers get if the backup is restored with this cluster file.
fn restored(
    contents: &Contents,
    file: &ClusterFile,
    attachments: &BTreeMap<String, String>,
    defaults: Defaults,
) -> Option<Configuration> {
    let mut saved = contents
        .flag_files
        .iter()
        .filter(|saved| saved.kind() == FlagFileKind::Copied);
    // One of kubeadm's patches may add the flag.
    let is_patched = listed(file, attachments).any(|(_, text)| text.contains(&format!("--{FLAG}")));
    let patched = saved.clone().find(|saved| is_patched && saved.flag == FLAG);
    let path =
        path(file, attachments, defaults).or(patched.map(|saved| PathBuf::from(&saved.path)))?;
    let given = listed(file, attachments).find(|(at, _)| *at == path);
    let shared = contents
        .keys
        .iter()
        .find(|(name, _)| Path::new(CERTIFICATES).join(name) == path);
    let saved = saved.find(|saved| Path::new(&saved.path) == path);
    let content = given
        .map(|(_, text)| text.as_bytes().to_vec())
        .or(shared.map(|(_, content)| content.clone()))
        .or(saved.map(|saved| saved.content.clone()));
    Some(Configuration { path, content })
}

/// Fails if the API servers of `file` would lack a key that those of `lost` had. Returns a warning if the backup lacks it too.
pub fn ensure_readable(
    contents: &Contents,
    lost: &ClusterFile,
    file: &ClusterFile,
    attachments: &BTreeMap<String, String>,
    defaults: Defaults,
) -> Result<Option<String>, Problem> {
    let Some(old) = of_backup(contents, lost, defaults) else {
        return Ok(None);
    };
    let new = restored(contents, file, attachments, defaults);
    let at = old.path.display();
    let is_ours = |config: &Configuration| config.path == Path::new(ENCRYPTION_CONFIG);
    let keys_of = |config: &Configuration| keys(config.content.as_deref()?);
    let cause = match (keys_of(&old), &new) {
        (Some(needed), _) => {
            let kept = new.as_ref().and_then(keys_of).unwrap_or_default();
            match needed.iter().find(|key| !kept.contains(key)) {
                Some(key) => format!(
                    "the cluster file does not give them the {} key {:?} of {at}",
                    key.provider, key.name
                ),
                None => return ensure_merged(contents, &kept).map(|()| None),
            }
        }
        // The backup is from before quorate had created its key.
        (None, _) if is_ours(&old) && old.content.is_none() => return Ok(None),
        (None, Some(new)) if !is_ours(new) => {
            let warning = format!(
                "the backup lacks a valid {at}, which has the keys of the Secrets: list your copy under `files`, or put it on the first control plane"
            );
            return Ok(keys_of(new).is_none().then_some(warning));
        }
        (None, _) => format!("the cluster file does not give them {at}"),
    };
    let next = match is_ours(&old) {
        true => format!(
            "keep the security section with encryptSecrets on, and leave {FLAG} out of your kubeadm documents"
        ),
        false => format!(
            "restore with -f and a file whose ClusterConfiguration has {{name: {FLAG}, value: {at}}} in apiServer.extraArgs, \
             and that path in apiServer.extraVolumes; if `files` lists the path, keep all of its keys"
        ),
    };
    Err(Problem::new(
        Code::RefusedRestore,
        "the restored API servers could not read the Secrets",
    )
    .at("cluster file")
    .because(cause)
    .next(next))
}

/// The backup has several configurations if no control plane had all keys.
fn ensure_merged(contents: &Contents, kept: &[Key]) -> Result<(), Problem> {
    for file in contents.flag_files.iter().filter(|file| file.flag == FLAG) {
        if let Some(key) = keys(&file.content)
            .into_iter()
            .flatten()
            .find(|key| !kept.contains(key))
        {
            return Err(Problem::new(Code::RefusedRestore, "the restored API servers could not read all Secrets")
                .at("cluster file")
                .because(format!("the control planes had different keys, and {:?} is in the backup's files{}", key.name, file.path))
                .next("take the configurations out with `age --decrypt -i KEY ID.tar.zst.age | tar --zstd -x files`, merge their keys, and restore with -f and the result under `files`"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::FlagFile;

    const KEY: &str = "resources: [{providers: [{secretbox: {keys: [{name: a, secret: right}]}}]}]";
    const OURS: &str = "security: {}\n";
    const OWN: &str = "kubernetes: {config: '{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, apiServer: {\
        extraArgs: [{name: encryption-provider-config, value: /in/key}], extraVolumes: [{hostPath: /srv, mountPath: /in}]}}'}\n";

    /// `None` if it is refused, or else whether it warns.
    fn restore(contents: &Contents, lost: &str, new: &str) -> Option<bool> {
        restore_with(Defaults::Kubeadm, contents, lost, new)
    }

    fn restore_with(
        defaults: Defaults,
        contents: &Contents,
        lost: &str,
        new: &str,
    ) -> Option<bool> {
        let [lost, new] = [lost, new].map(|rest| {
            quorate_spec::file::parse(&format!(
                "name: c\ndistribution: kubeadm\nnodes: []\n{rest}"
            ))
            .unwrap()
        });
        let warning = ensure_readable(contents, &lost, &new, &BTreeMap::new(), defaults).ok()?;
        Some(warning.is_some())
    }

    #[test]
    fn the_key_of_a_cluster_that_encrypts_by_default_is_kept() {
        let mut contents = Contents::default();
        contents.keys = [("quorate-encryption.json".into(), KEY.into())].into();
        for (lost, new, expected) in [
            ("", "", Some(false)),
            (OURS, "", Some(false)),
            ("", "security: false", None),
            ("", OWN, None),
        ] {
            let restored = restore_with(Defaults::Protective, &contents, lost, new);
            assert_eq!(restored, expected, "{lost} to {new}");
        }
    }

    #[test]
    fn a_restore_keeps_every_key() {
        let with = |key: &str| {
            format!("{OWN}files: [{{path: /srv/key, content: '{key}', roles: [control-plane]}}]")
        };
        let mut contents = Contents::default();
        assert_eq!(restore(&contents, "", OURS), Some(false));
        assert_eq!(restore(&contents, OWN, OWN), Some(true));
        assert_eq!(restore(&contents, OWN, &with(KEY)), Some(false));
        assert_eq!(restore(&contents, &with(KEY), OWN), None);
        assert_eq!(restore(&contents, OWN, OURS), None);
        assert_eq!(restore(&contents, OWN, &with("garbled")), Some(true));

        contents
            .keys
            .insert("quorate-encryption.json".into(), KEY.into());
        assert_eq!(restore(&contents, OURS, OURS), Some(false));
        for new in ["", "security: {encryptSecrets: false}", OWN] {
            assert_eq!(restore(&contents, OURS, new), None, "{new}");
        }

        contents.flag_files.push(FlagFile {
            path: "/srv/key".into(),
            flag: FLAG.into(),
            kind: FlagFileKind::Copied.into(),
            mode: 0o600,
            content: KEY.into(),
        });
        // The flag may have been added by hand.
        for lost in [OWN, ""] {
            assert_eq!(restore(&contents, lost, OWN), Some(false));
            assert_eq!(restore(&contents, lost, ""), None);
            assert_eq!(
                restore(&contents, lost, &with(&KEY.replace("right", "wrong"))),
                None
            );
        }

        let other = FlagFile {
            path: "/srv/key.n2".into(),
            content: KEY.replace("name: a", "name: b").into(),
            ..contents.flag_files[0].clone()
        };
        contents.flag_files.push(other);
        assert_eq!(restore(&contents, OWN, OWN), None);
        let merged = KEY.replace("keys: [", "keys: [{name: b, secret: right}, ");
        assert_eq!(restore(&contents, OWN, &with(&merged)), Some(false));
    }
}
