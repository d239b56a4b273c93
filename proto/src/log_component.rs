//! The components whose logs can be read.

use crate::v1::LogComponent;

impl LogComponent {
    pub const ALL: [Self; 11] = [
        Self::Agent,
        Self::Kubelet,
        Self::Containerd,
        Self::Etcd,
        Self::KubeApiserver,
        Self::KubeControllerManager,
        Self::KubeScheduler,
        Self::KubeProxy,
        Self::Haproxy,
        Self::Keepalived,
        Self::LocalProxy,
    ];

    /// The name that `quorate logs` takes, such as `kube-apiserver`.
    pub fn name(self) -> String {
        let name = self.as_str_name().trim_start_matches("LOG_COMPONENT_");
        name.to_ascii_lowercase().replace('_', "-")
    }
}
