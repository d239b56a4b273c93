//! The paths of kubeadm's files on a node, and of quorate's staging files.

use crate::paths::Paths;
use std::path::PathBuf;

/// Where the kubelet's flags are set.
pub const KUBELET_FLAGS: [&str; 2] = ["/var/lib/kubelet/kubeadm-flags.env", "/etc/default/kubelet"];

pub const ETCD_DATA: &str = "/var/lib/etcd";
pub const KUBELET: &str = "/var/lib/kubelet";

/// The kubeconfigs of a control plane. The bootstrap node also has super-admin.conf.
pub const KUBECONFIGS: [&str; 4] = [
    "admin.conf",
    "kubelet.conf",
    "controller-manager.conf",
    "scheduler.conf",
];
pub const SUPER_ADMIN: &str = "super-admin.conf";
pub const KUBELET_CONF: &str = "kubelet.conf";
pub const BOOTSTRAP_KUBELET: &str = "bootstrap-kubelet.conf";

/// The manifests that kubeadm writes on a control plane.
pub const STATIC_PODS: [&str; 4] = [
    "etcd.yaml",
    "kube-apiserver.yaml",
    "kube-controller-manager.yaml",
    "kube-scheduler.yaml",
];
/// The files that kubeadm writes into the kubelet's directory.
pub const KUBELET_SETTINGS: [&str; 3] =
    ["config.yaml", "instance-config.yaml", "kubeadm-flags.env"];

/// The files that all control planes of a cluster share, relative to the pki directory.
pub const SHARED_KEYS: [&str; 8] = [
    "ca.crt",
    "ca.key",
    "sa.key",
    "sa.pub",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "etcd/ca.crt",
    "etcd/ca.key",
];

#[derive(Clone)]
pub struct Layout<'a> {
    paths: &'a Paths,
}

impl<'a> Layout<'a> {
    pub fn of(paths: &'a Paths) -> Self {
        Layout { paths }
    }

    pub fn kubernetes(&self, file: &str) -> PathBuf {
        self.paths.kubernetes().join(file)
    }

    pub fn pki(&self) -> PathBuf {
        self.kubernetes("pki")
    }

    /// Where kubeadm creates certificates before they are installed.
    pub fn staged_pki(&self) -> PathBuf {
        self.kubernetes(".quorate-pki")
    }

    pub fn manifests(&self) -> PathBuf {
        self.kubernetes("manifests")
    }

    pub fn manifest(&self, file: &str) -> PathBuf {
        self.manifests().join(file)
    }

    pub fn etcd_manifest(&self) -> PathBuf {
        self.paths.etcd_manifest()
    }

    pub fn kubelet(&self, file: &str) -> PathBuf {
        self.paths.at(KUBELET).join(file)
    }

    /// The file that records which member this node's etcd data belongs to.
    pub fn member_record(&self) -> PathBuf {
        self.paths.state().join("kubeadm-member.json")
    }
}
