//! Stores the cluster's CA on this node and issues the local member's certificates.
//!
//! Each member holds the CA key and signs for itself, so a member's key never leaves its node.

use super::data::set_etcd_group;
use crate::host::files;
use crate::host::key_pair::{Pair, first_certificate};
use crate::paths::Paths;
use quorate_pki::{Ca, IssuedWithKey, Leaf, Name, PkiError, Usage, pair_matches, signed_by};
use quorate_proto::v1::{ClusterConfig, Code, NodeConfig, Problem};
use std::fs::{Permissions, set_permissions};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
pub const CA_VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The coordinator renews certificates when a third of this remains (RenewCertificates). An expired one would stop a healthy cluster.
pub const LEAF_VALIDITY: Duration = YEAR;
/// Preparing a node again reissues a certificate with less validity left than this, because it is due for renewal anyway.
const MIN_REMAINING: Duration = Duration::from_secs(YEAR.as_secs() / 3);

/// The CA's common name, which identifies its cluster.
fn common_name(cluster: &ClusterConfig) -> String {
    format!("quorate etcd {}", cluster.id)
}

/// A CA's common name without what a rotation adds to it.
pub fn lineage(common_name: &str) -> &str {
    common_name.split(" (").next().unwrap_or_default()
}

/// Loads this node's copy of the CA. `None` if there is none yet.
pub fn load(paths: &Paths, cluster: &ClusterConfig) -> Result<Option<Ca>, Problem> {
    let folder = paths.etcd_pki();
    let Some(certificate) = files::read_optional(&folder.join("ca.crt"))? else {
        return Ok(None);
    };
    let key = Zeroizing::new(files::read_text(&folder.join("ca.key"))?);
    let certificate = String::from_utf8_lossy(&certificate);
    parse_cluster_ca(&certificate, &key, cluster)
        .map(Some)
        .map_err(|problem| problem.at(folder.display().to_string()))
}

/// Like [`load`], but fails if there is no CA.
pub fn required(paths: &Paths, cluster: &ClusterConfig) -> Result<Ca, Problem> {
    load(paths, cluster)?.ok_or_else(|| {
        Problem::new(
            Code::AuthorityMissing,
            "this node does not have the cluster's CA",
        )
        .at(paths.etcd_pki().display().to_string())
        .because("an earlier step did not run, or the node has been reset since")
        .next("apply the cluster file again to run the missing step")
    })
}

/// Reads a CA and refuses another cluster's.
pub fn parse_cluster_ca(
    certificate: &str,
    key: &str,
    cluster: &ClusterConfig,
) -> Result<Ca, Problem> {
    let ca = Ca::load(certificate, key).map_err(unusable)?;
    let ca = ca.of_cluster();
    let found = &ca.info().common_name;
    if lineage(found) == common_name(cluster) {
        return Ok(ca);
    }
    Err(Problem::new(
        Code::AuthorityOfAnotherCluster,
        format!("the CA {found:?} belongs to another cluster"),
    )
    .because("the node was in another cluster and was not reset")
    .next("reset the node, if that cluster no longer needs it"))
}

/// Creates the CA. Call it only if [`load`] found none.
pub fn create(paths: &Paths, cluster: &ClusterConfig) -> Result<(), Problem> {
    let now = SystemTime::now();
    let ca = Ca::create(&common_name(cluster), CA_VALIDITY, now).map_err(unusable)?;
    store(paths, &ca, ca.cert_pem())
}

/// Writes the key first, so that a certificate on disk implies a complete CA. `bundle` has all CAs that the cluster trusts.
pub fn store(paths: &Paths, ca: &Ca, bundle: &str) -> Result<(), Problem> {
    let folder = make_folder(paths)?;
    let key = ca.key_pem();
    files::write_atomic(&folder.join("ca.key"), key.as_bytes(), 0o600)?;
    files::write_atomic(&folder.join("ca.crt"), bundle.as_bytes(), 0o644)
}

/// Issues the member's and the agent's certificates as the order specifies. Valid ones are kept.
pub fn ensure(
    paths: &Paths,
    ca: &Ca,
    cluster: &ClusterConfig,
    node: &NodeConfig,
    address: IpAddr,
) -> Result<(), Problem> {
    let names = member_sans(cluster, node, address)?;
    // etcd's own HTTP gateway calls its gRPC side with the server certificate.
    let mut server = Leaf::new(&node.name, Usage::Both, LEAF_VALIDITY);
    server.names = names;
    let client = Leaf::new("quorate-agent", Usage::Client, LEAF_VALIDITY);
    ensure_pair(paths, ca, "server", &server, let_etcd_read_key)?;
    ensure_pair(paths, ca, "peer", &server, let_etcd_read_key)?;
    ensure_pair(paths, ca, "client", &client, |_| Ok(()))
}

/// `own` decides who besides root may read a new key.
fn ensure_pair(
    paths: &Paths,
    ca: &Ca,
    file: &str,
    leaf: &Leaf,
    own: fn(&Path) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let pair = Pair::new(make_folder(paths)?, file);
    let (certificate, key) = pair.read()?;
    let now = SystemTime::now();
    if is_current(&certificate, &key, ca, leaf, now) {
        return Ok(());
    }
    let IssuedWithKey { issued, key_pem } = ca.issue(leaf, now).map_err(unusable)?;
    pair.install(paths, &issued.cert_pem, &key_pem, own)
}

fn is_current(certificate: &str, key: &str, ca: &Ca, leaf: &Leaf, now: SystemTime) -> bool {
    let Some(info) = first_certificate(certificate) else {
        return false;
    };
    let lasts = info.not_after > now + MIN_REMAINING || info.not_after >= ca.info().not_after;
    lasts
        && info.common_name == leaf.common_name
        && leaf.names.iter().all(|name| info.covers(name))
        && pair_matches(certificate, key)
        && signed_by(certificate, ca.cert_pem()).unwrap_or(false)
}

/// The SANs of a member: every name that peers and clients use, directly or through the cluster endpoint.
fn member_sans(
    cluster: &ClusterConfig,
    node: &NodeConfig,
    address: IpAddr,
) -> Result<Vec<Name>, Problem> {
    let endpoint = cluster.endpoint.iter().map(|endpoint| &endpoint.host);
    let mut names = vec![
        Name::Ip(address),
        Name::Ip(IpAddr::from([127, 0, 0, 1])),
        Name::Ip(std::net::Ipv6Addr::LOCALHOST.into()),
        Name::Dns("localhost".to_owned()),
    ];
    for text in std::iter::once(&node.name)
        .chain(endpoint)
        .chain(&cluster.extra_names)
        .filter(|text| !text.is_empty())
    {
        names.push(Name::parse(text).map_err(|error| {
            Problem::new(Code::NameInvalid, error.to_string())
                .next("use host names and addresses in the cluster file")
        })?);
    }
    Ok(names)
}

pub fn make_folder(paths: &Paths) -> Result<std::path::PathBuf, Problem> {
    let folder = paths.etcd_pki();
    files::make_folder(&folder, 0o750)?;
    set_etcd_group(&folder)?;
    Ok(folder)
}

/// Makes a key readable by etcd. Root remains its owner.
pub fn let_etcd_read_key(key: &Path) -> Result<(), Problem> {
    set_etcd_group(key)?;
    set_permissions(key, Permissions::from_mode(0o640))
        .map_err(files::cannot("set a file's mode", key))
}

fn unusable(error: PkiError) -> Problem {
    Problem::new(
        Code::Certificates,
        format!("cannot issue certificates: {error}"),
    )
}

#[cfg(test)]
mod tests;
