//! Orders that issue certificates with the cluster's CAs.

pub mod kubelet;
pub mod renewal;
pub mod serving;
pub mod sign_client;

use crate::context::Distro;
use crate::etcd::standalone::certificates::let_etcd_read_key;
use crate::host::key_pair::Pair;
use crate::kubeadm::layout::{KUBECONFIGS, KUBELET_CONF, SUPER_ADMIN};
use crate::kubeadm::pki;
use crate::kubernetes::kubeconfig::{not_updated, with_pair};
use crate::paths::Paths;
use quorate_pki::{CertificateInfo, IssuedWithKey, SKEW};
use quorate_proto::v1::Problem;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

pub fn lifetime(certificate: &CertificateInfo) -> Duration {
    let life = certificate.not_after.duration_since(certificate.issued);
    life.unwrap_or_default().max(SKEW)
}

/// Offers each of this server's pairs that the CA `ca` signs to `replacement`, and installs what that returns.
pub fn replace_pairs(
    paths: &Paths,
    distro: Distro,
    ca: &str,
    mut replacement: impl FnMut(&Pair) -> Result<Option<IssuedWithKey>, Problem>,
) -> Result<(), Problem> {
    let stems = match distro {
        Distro::Kubeadm => pki::signed_by(ca),
        Distro::Etcd => &["client", "server", "peer"],
    };
    for stem in stems {
        let pair = match distro {
            Distro::Kubeadm => pki::pair(paths, stem),
            Distro::Etcd => Pair::new(paths.etcd_pki(), stem),
        };
        let grant_access = |key: &Path| match distro == Distro::Etcd && *stem != "client" {
            true => let_etcd_read_key(key),
            false => Ok(()),
        };
        if let Some(new) = replacement(&pair)? {
            pair.install(paths, &new.issued.cert_pem, &new.key_pem, grant_access)?;
        }
    }
    Ok(())
}

/// The kubeconfigs that embed a client certificate. The kubelet keeps its own in another file.
pub fn client_kubeconfigs(paths: &Paths) -> Vec<PathBuf> {
    let names = KUBECONFIGS.into_iter().chain([SUPER_ADMIN]);
    let names = names.filter(|name| *name != KUBELET_CONF);
    names.map(|name| paths.kubernetes(name)).collect()
}

/// The text of a kubeconfig with a new client certificate.
pub fn embed(file: &Path, text: &str, new: &IssuedWithKey) -> Result<Zeroizing<String>, Problem> {
    with_pair(text, &new.issued.cert_pem, &new.key_pem).map_err(|reason| not_updated(file, reason))
}
