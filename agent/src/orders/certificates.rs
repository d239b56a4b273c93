//! Orders that issue certificates with the cluster's CAs.

pub mod kubelet;
pub mod renewal;
pub mod serving;
pub mod sign_client;

use crate::kube::kubeconfig::{not_updated, with_pair};
use crate::kubeadm::layout::{KUBECONFIGS, KUBELET_CONF, SUPER_ADMIN};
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
