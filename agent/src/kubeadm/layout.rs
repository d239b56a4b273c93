//! The names of kubeadm's files on a node.

/// Where the kubelet's flags are set.
pub const KUBELET_FLAGS: [&str; 2] = [
    "/var/lib/kubelet/kubeadm-flags.env",
    ADMINISTRATORS_KUBELET_FLAGS,
];
pub const ADMINISTRATORS_KUBELET_FLAGS: &str = "/etc/default/kubelet";

pub const ETCD_DATA: &str = "/var/lib/etcd";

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
