//! The node's desired role, and how far its setup has progressed.

use quorate_proto::v1::{ClusterConfig, Distribution, Markers, NodeConfig};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Role {
    pub distribution: Distribution,
    pub member: bool,
    pub worker: bool,
    pub load_balancer: bool,
    /// The node already belongs to this cluster, so its own files and ports are not conflicts.
    pub managed: bool,
    /// The installation has run, so its settings must be in effect.
    pub installed: bool,
}

impl Role {
    pub fn of(cluster: &ClusterConfig, node: &NodeConfig, markers: &Markers) -> Self {
        Role {
            distribution: cluster.distribution(),
            member: node.member,
            worker: node.worker,
            load_balancer: node.load_balancer,
            managed: !cluster.id.is_empty() && markers.cluster_id == cluster.id,
            installed: !markers.install.is_empty(),
        }
    }

    /// Runs a kubelet and a container runtime.
    pub fn runs_containers(&self) -> bool {
        match self.distribution {
            Distribution::Kubeadm => self.member || self.worker,
            Distribution::Etcd | Distribution::Unspecified => false,
        }
    }

    pub fn control_plane(&self) -> bool {
        self.runs_containers() && self.member
    }
}

#[cfg(test)]
pub mod testing {
    use super::*;

    pub fn control_plane() -> Role {
        Role {
            distribution: Distribution::Kubeadm,
            member: true,
            worker: false,
            load_balancer: false,
            managed: false,
            installed: false,
        }
    }

    pub fn worker() -> Role {
        Role {
            member: false,
            worker: true,
            ..control_plane()
        }
    }

    pub fn etcd_member() -> Role {
        Role {
            distribution: Distribution::Etcd,
            ..control_plane()
        }
    }

    pub fn load_balancer() -> Role {
        Role {
            member: false,
            load_balancer: true,
            ..control_plane()
        }
    }
}
