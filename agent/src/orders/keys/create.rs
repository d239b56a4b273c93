//! Creates the new keys on one server. They leave it only in the sealed part of a result.

use super::{KeyFiles, Pki, missing_keys};
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::certificates::{CA_VALIDITY, lineage};
use crate::host::files;
use crate::host::key_pair::first_certificate;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::encryption;
use crate::state::next_keys::NextKeys;
use quorate_pki::Ca;
use quorate_proto::v1::{ClusterKey, Code, JoinMaterial, Problem, RotateKeys};
use std::time::SystemTime;

/// A CA's name has at most 64 bytes.
const LINEAGE_CHARS: usize = 48;
/// The end of a ULID is random.
const SUFFIX_CHARS: usize = 10;

pub async fn run(context: &Context, order: &RotateKeys) -> Done {
    let pki = Pki::of(context)?;
    if NextKeys::of(&pki.folder, &order.id)?.is_some() {
        return Ok(Outcome::done());
    }
    let mut next = NextKeys {
        id: order.id.clone(),
        files: Default::default(),
    };
    for files in pki.keys(order)? {
        let texts = match files.key {
            ClusterKey::Encryption => vec![encryption::provider(&order.id).to_string()],
            ClusterKey::ServiceAccount => service_account_key(context, files).await?,
            ClusterKey::KubernetesCa
            | ClusterKey::EtcdCa
            | ClusterKey::FrontProxyCa
            | ClusterKey::Unspecified => {
                ca(&files::read_text(&pki.file(files.bundle))?, &order.id)?
            }
        };
        next.files
            .extend(files.names().map(str::to_owned).zip(texts));
    }
    next.store(&pki.folder)?;
    Ok(Outcome::done())
}

pub fn export(context: &Context, order: &RotateKeys) -> Done {
    let next = NextKeys::of(&Pki::of(context)?.folder, &order.id)?.ok_or_else(missing_keys)?;
    let file = |name: &str| Some((name.to_owned(), next.files.get(name)?.clone().into_bytes()));
    let files: Option<_> = KeyFiles::of(order)?
        .into_iter()
        .flat_map(KeyFiles::names)
        .map(file)
        .collect();
    Ok(Outcome::sealed(JoinMaterial {
        files: files.ok_or_else(missing_keys)?,
        ..JoinMaterial::default()
    }))
}

/// The new CA has a name of its own, because verifiers pick a CA by its name.
fn ca(present: &str, id: &str) -> Result<Vec<String>, Problem> {
    let old = first_certificate(present)
        .map(|it| it.common_name)
        .unwrap_or_default();
    let stem = String::from_iter(
        lineage(&old)
            .chars()
            .filter(char::is_ascii)
            .take(LINEAGE_CHARS),
    );
    let suffix = id
        .get(id.len().saturating_sub(SUFFIX_CHARS)..)
        .unwrap_or_default();
    let ca = Ca::create(
        &format!("{stem} ({suffix})"),
        CA_VALIDITY,
        SystemTime::now(),
    )
    .map_err(|error| Problem::new(Code::Certificates, format!("cannot create a CA: {error}")))?;
    Ok(vec![ca.cert_pem().to_owned(), ca.key_pem().to_string()])
}

/// kubeadm creates it, so that it has the algorithm that a new cluster would get.
async fn service_account_key(context: &Context, key: KeyFiles) -> Result<Vec<String>, Problem> {
    let staged = context.paths.staged_pki();
    files::remove_tree(&staged)?;
    files::make_folder(&staged, 0o700)?;
    let config = Config::of(context)?;
    phase(
        context,
        &["certs", "sa"],
        &config.for_service_account_key(&staged.display().to_string()),
    )
    .await?;
    let texts = key
        .names()
        .map(|name| files::read_text(&staged.join(name)))
        .collect();
    files::remove_tree(&staged).and(texts)
}
