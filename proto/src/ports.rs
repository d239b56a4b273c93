//! The ports that a node's roles use. The coordinator keeps load balancers off them, and the agent checks that they are free.

use crate::v1::{Distribution, NodeConfig};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// With fencing, a control plane hears on this port from nodes that have lost the coordinator.
pub const WITNESS: u16 = 7442;
/// HAProxy's statistics in new cluster files. The default, 8080, is a port that many Services want.
pub const STATISTICS: u16 = 7441;
/// The ports that quorate uses: [`STATISTICS`], [`WITNESS`], and the default ports of the coordinator's listeners and of its etcd.
pub const QUORATE: RangeInclusive<u16> = STATISTICS..=EtcdPorts::COORDINATORS.metrics;
/// The default ports of a coordinator's agents and operators, of its enrollment, and of its console.
pub const COORDINATOR: RangeInclusive<u16> = 7443..=7445;
/// The endpoint of an application at a virtual IP. The control planes hold that, and their API servers have the usual port.
pub const VIRTUAL_IP_PORT: u16 = 8443;
pub const KUBELET: u16 = 10250;
pub const KUBE_PROXY_HEALTH: u16 = 10256;
/// Kubernetes' default range.
pub const NODE_PORTS: RangeInclusive<u16> = 30000..=32767;

/// Maps each port to the component that listens on it.
pub type Ports = BTreeMap<u16, &'static str>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdPorts {
    pub client: u16,
    pub peer: u16,
    /// Serves metrics and health without TLS. Load balancers probe it.
    pub metrics: u16,
}

impl EtcdPorts {
    pub const STANDARD: Self = EtcdPorts {
        client: 2379,
        peer: 2380,
        metrics: 2381,
    };
    /// The coordinators' etcd may share its machines with a cluster's.
    pub const COORDINATORS: Self = EtcdPorts {
        client: 7447,
        peer: 7448,
        metrics: 7449,
    };

    pub fn of(node: &NodeConfig) -> Self {
        match node.coordinator {
            true => Self::COORDINATORS,
            false => Self::STANDARD,
        }
    }

    pub fn all(self) -> Ports {
        Ports::from([
            (self.client, "etcd clients"),
            (self.peer, "etcd peers"),
            (self.metrics, "etcd metrics"),
        ])
    }
}

/// Returns the ports of a control plane or etcd member (`member`) and of a worker. Load balancer ports are in the cluster file.
pub fn for_roles(distribution: Distribution, member: bool, worker: bool) -> Ports {
    let kubernetes = distribution == Distribution::Kubeadm;
    let mut ports = Ports::new();
    if kubernetes && (member || worker) {
        ports.extend([
            (KUBELET, "kubelet"),
            (10248, "kubelet health"),
            (10249, "kube-proxy metrics"),
            (KUBE_PROXY_HEALTH, "kube-proxy health"),
        ]);
    }
    if kubernetes && member {
        ports.extend([
            (6443, "kube-apiserver"),
            (10257, "kube-controller-manager"),
            (10259, "kube-scheduler"),
        ]);
    }
    if member && distribution != Distribution::Unspecified {
        ports.extend(EtcdPorts::STANDARD.all());
    }
    ports
}

#[cfg(test)]
mod tests {
    use super::*;
    use Distribution::{Etcd, Kubeadm, Unspecified};

    #[test]
    fn each_role_needs_its_ports() {
        let worker = [10248, 10249, 10250, 10256];
        let etcd = [2379, 2380, 2381];
        let both = [
            2379, 2380, 2381, 6443, 10248, 10249, 10250, 10256, 10257, 10259,
        ];
        for (distribution, member, worker, expected) in [
            (Kubeadm, true, false, &both[..]),
            (Kubeadm, false, true, &worker),
            (Kubeadm, false, false, &[]),
            (Etcd, true, false, &etcd),
            (Unspecified, true, true, &[]),
        ] {
            let ports: Vec<u16> = for_roles(distribution, member, worker)
                .into_keys()
                .collect();
            assert_eq!(ports, expected, "{distribution:?} {member} {worker}");
        }
    }
}
