//! Lists where the cluster's certificates are stored on a node.

use crate::kubeadm::kubelet;
use crate::paths::Paths;
use std::path::{Path, PathBuf};

/// Where the key of a certificate is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyLocation {
    /// The key is not checked. This applies to CAs, whose keys may be stored elsewhere.
    Unchecked,
    File(PathBuf),
    /// In the same file as the certificate.
    SameFile,
    /// In the kubeconfig that holds the certificate.
    Kubeconfig,
}

/// One file with a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub path: PathBuf,
    /// The path on the host, as shown to users.
    pub location: String,
    pub kind: &'static str,
    pub key: KeyLocation,
    /// The CA bundle that must have signed the certificate.
    pub ca: Option<PathBuf>,
    pub renewable: bool,
}

impl Source {
    /// kubelet.conf normally only refers to the kubelet's certificate file.
    pub fn holds_certificate(&self) -> bool {
        !self.path.ends_with("kubelet.conf") || kubelet::embeds_pair(&self.path)
    }

    /// The files that the result depends on, starting with the certificate.
    pub fn inputs(&self) -> Vec<&Path> {
        let key = match &self.key {
            KeyLocation::File(path) => Some(path.as_path()),
            KeyLocation::Unchecked | KeyLocation::SameFile | KeyLocation::Kubeconfig => None,
        };
        let ca = self.ca.as_deref();
        [Some(self.path.as_path()), key, ca]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// The name in kubeadm's pki directory, the kind, and the CA file.
const KUBEADM: [(&str, &str, &str); 7] = [
    ("apiserver", "api-server", "ca.crt"),
    (
        "apiserver-kubelet-client",
        "api-server-kubelet-client",
        "ca.crt",
    ),
    (
        "apiserver-etcd-client",
        "api-server-etcd-client",
        "etcd/ca.crt",
    ),
    (
        "front-proxy-client",
        "front-proxy-client",
        "front-proxy-ca.crt",
    ),
    ("etcd/server", "etcd-server", "etcd/ca.crt"),
    ("etcd/peer", "etcd-peer", "etcd/ca.crt"),
    (
        "etcd/healthcheck-client",
        "etcd-healthcheck-client",
        "etcd/ca.crt",
    ),
];
const CAS: [&str; 3] = ["ca.crt", "front-proxy-ca.crt", "etcd/ca.crt"];
const KUBECONFIGS: [&str; 4] = [
    "admin.conf",
    "super-admin.conf",
    "controller-manager.conf",
    "scheduler.conf",
];
const ETCD: [(&str, &str); 3] = [
    ("server", "etcd-server"),
    ("peer", "etcd-peer"),
    ("client", "etcd-client"),
];
const KUBELET: &str = "/var/lib/kubelet/pki";

pub fn node_sources(paths: &Paths) -> Vec<Source> {
    let mut all = kubeadm_sources(paths);
    all.extend(kubelet_sources(paths));
    all.extend(etcd_sources(paths));
    let identity = paths.identity();
    all.push(Source {
        key: KeyLocation::File(identity.join("key.pem")),
        ca: Some(identity.join("ca.pem")),
        ..source(paths, identity.join("cert.pem"), "agent")
    });
    all
}

fn kubeadm_sources(paths: &Paths) -> Vec<Source> {
    let pki = paths.pki();
    let leaves = KUBEADM.map(|(name, kind, ca)| leaf(paths, &pki, name, kind, ca));
    let cas = CAS.map(|name| source(paths, pki.join(name), "ca"));
    let kubeconfigs = KUBECONFIGS.map(|name| Source {
        key: KeyLocation::Kubeconfig,
        ca: Some(pki.join("ca.crt")),
        renewable: true,
        ..source(paths, paths.kubernetes_folder().join(name), "kubeconfig")
    });
    leaves.into_iter().chain(cas).chain(kubeconfigs).collect()
}

/// The kubelet rotates its client certificate itself. Unless the cluster's CA issued one, its serving certificate is self-signed.
fn kubelet_sources(paths: &Paths) -> Vec<Source> {
    let folder = paths.at(KUBELET);
    let ca = Some(paths.kubernetes("pki/ca.crt"));
    let signed = |key, path, kind| Source {
        key,
        ca: ca.clone(),
        ..source(paths, path, kind)
    };
    let current = folder.join("kubelet-client-current.pem");
    let client = signed(KeyLocation::SameFile, current, "kubelet-client");
    let issued = folder.join("kubelet-server-current.pem");
    let serving = match issued.exists() {
        true => signed(KeyLocation::SameFile, issued, "kubelet-serving"),
        false => Source {
            key: KeyLocation::File(folder.join("kubelet.key")),
            ..source(paths, folder.join("kubelet.crt"), "kubelet-serving")
        },
    };
    let kubeconfig = paths.kubernetes("kubelet.conf");
    let embedded = signed(KeyLocation::Kubeconfig, kubeconfig, "kubelet-client");
    vec![client, embedded, serving]
}

fn etcd_sources(paths: &Paths) -> Vec<Source> {
    let folder = paths.etcd_pki();
    let leaves = ETCD.map(|(name, kind)| leaf(paths, &folder, name, kind, "ca.crt"));
    let ca = source(paths, folder.join("ca.crt"), "ca");
    leaves.into_iter().chain([ca]).collect()
}

/// A renewable pair in the directory of its CA.
fn leaf(paths: &Paths, folder: &Path, name: &str, kind: &'static str, ca: &str) -> Source {
    Source {
        key: KeyLocation::File(folder.join(format!("{name}.key"))),
        ca: Some(folder.join(ca)),
        renewable: true,
        ..source(paths, folder.join(format!("{name}.crt")), kind)
    }
}

fn source(paths: &Paths, path: PathBuf, kind: &'static str) -> Source {
    Source {
        location: paths.on_host(&path),
        path,
        kind,
        key: KeyLocation::Unchecked,
        ca: None,
        renewable: false,
    }
}
