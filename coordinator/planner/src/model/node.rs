//! Basic types that describe a node: its name, its distribution and completion digests.

use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName(pub String);

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The content of a completion marker. A step is skipped if its node already has the desired digest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Digest(pub String);

/// What a cluster runs. Decisions do not compare it, but ask what they mean, such as [`has_kubelet`](super::DesiredState::has_kubelet).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Distribution {
    Kubeadm,
    Etcd,
}

impl Distribution {
    /// Whether the cluster has the Kubernetes API, with its objects, pods and images.
    pub fn has_kubernetes(self) -> bool {
        self == Distribution::Kubeadm
    }

    /// The port on which a control plane serves clients.
    pub fn server_port(self) -> u16 {
        match self {
            Distribution::Kubeadm => 6443,
            Distribution::Etcd => 2379,
        }
    }
}
