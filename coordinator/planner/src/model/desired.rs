//! The desired state: the resolved cluster file, and the active operation.

use super::{
    ActiveOperation, Address, Digest, Distribution, Has, Leaving, Named, NodeName, Renewal,
    Rotation, Shutdown, Stage, Stray,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Intent {
    pub distribution: Distribution,
    pub balancing: Balancing,
    pub nodes: Named<NodeIntent>,
    /// The digest of the add-on manifests, unless they are recorded as applied.
    pub manifests: Option<Digest>,
    pub endpoint: EndpointIntent,
    pub operation: Option<ActiveOperation>,
    /// A rotation that `quorate cluster forget` has preempted. It takes no more steps, but still determines the certificates' SANs.
    pub suspended_rotation: Option<Rotation>,
    #[serde(default)]
    pub dead_nodes: DeadNodes,
    /// Whether a storage check must pass before a node is taken down.
    #[serde(default)]
    pub storage: bool,
    /// How long an etcd member or a Node object must be orphaned before it is removed.
    #[serde(default)]
    pub orphans_after_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Balancing {
    /// The endpoint is the first control plane.
    None,
    /// Somebody else's; verified, never touched.
    External,
    /// HAProxy on the nodes of that role.
    Managed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeIntent {
    pub name: NodeName,
    pub address: String,
    pub member: bool,
    pub worker: bool,
    pub balancer: bool,
    pub peer_url: String,
    pub zone: Option<String>,
    pub wants: Wants,
}

/// The marks that the node shows when each step is done as asked now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Wants {
    pub preflight: Digest,
    pub install: Digest,
    /// The image archives; empty if there are none.
    #[serde(default)]
    pub images: Digest,
    /// Labels, taints and zone; none for an etcd cluster.
    pub configure: Option<Digest>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EndpointIntent {
    /// What every carrier is to hold now.
    pub address: Address,
    /// Further names of the serving certificates, at rest.
    pub extra_names: BTreeSet<String>,
    /// The address of Kubernetes' own service, if there is one: pods call the API server by it.
    pub service: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Policy {
    #[default]
    Off,
    /// Declared out of service, so that its pods and volumes are freed; taken back when it returns.
    Taint,
    /// The same, once it is certain that a living node has stopped its own pods.
    Fence,
    /// The same, and it is removed from the cluster after a further time.
    Purge,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadNodes {
    pub policy: Policy,
    pub after_ms: u64,
    #[serde(default)]
    pub purge_after_ms: u64,
    /// None: a quorum of them.
    pub min_healthy_control_planes: Option<usize>,
    /// None: one, where there are any.
    pub min_healthy_workers: Option<usize>,
}

impl Default for DeadNodes {
    /// Kubernetes' own answer, eviction after five minutes, goes on as it is.
    fn default() -> Self {
        DeadNodes {
            policy: Policy::Off,
            after_ms: 15_000,
            purge_after_ms: 3_600_000,
            min_healthy_control_planes: None,
            min_healthy_workers: None,
        }
    }
}

impl Has for NodeIntent {
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.name.0.as_str())
    }

    fn is_central(&self) -> bool {
        self.member || self.balancer
    }
}

impl NodeIntent {
    /// Whether the node is a control plane or a worker, and not only a load balancer.
    pub fn runs_workloads(&self) -> bool {
        self.member || self.worker
    }
}

impl Intent {
    pub fn node(&self, name: &NodeName) -> Option<&NodeIntent> {
        self.nodes.first(&name.0)
    }

    pub fn members(&self) -> impl Iterator<Item = &NodeIntent> {
        self.nodes.central().filter(|node| node.member)
    }

    pub fn balancers(&self) -> impl Iterator<Item = &NodeIntent> {
        self.nodes.central().filter(|node| node.balancer)
    }

    /// Whose own address it is: clients that call it come to this member alone, unless a load balancer listens there too.
    pub fn member_at(&self, host: &str) -> Option<&NodeIntent> {
        self.members()
            .find(|node| node.address == host && !node.balancer)
    }

    pub fn by_peer_url(&self, peer_url: &str) -> Option<&NodeIntent> {
        self.members().find(|node| node.peer_url == peer_url)
    }

    /// The active or suspended rotation.
    pub fn rotation(&self) -> Option<&Rotation> {
        let Some(ActiveOperation::Rotation(rotation)) = &self.operation else {
            return self.suspended_rotation.as_ref();
        };
        Some(rotation)
    }

    pub fn renewal(&self) -> Option<&Renewal> {
        let Some(ActiveOperation::Renewal(renewal)) = &self.operation else {
            return None;
        };
        Some(renewal)
    }

    pub fn removal(&self) -> Option<&Leaving> {
        let Some(ActiveOperation::Removal(removal)) = &self.operation else {
            return None;
        };
        Some(removal)
    }

    pub fn orphan_removal(&self) -> Option<&Stray> {
        let Some(ActiveOperation::OrphanRemoval(orphan_removal)) = &self.operation else {
            return None;
        };
        Some(orphan_removal)
    }

    pub fn shutdown(&self) -> Option<&Shutdown> {
        let Some(ActiveOperation::Shutdown(shutdown)) = &self.operation else {
            return None;
        };
        Some(shutdown)
    }

    pub fn is_leaving(&self, name: &NodeName) -> bool {
        self.removal().is_some_and(|it| &it.node == name)
    }

    /// Names that every member's serving certificate has to cover now.
    pub fn wanted_names(&self) -> BTreeSet<String> {
        let mut names = self.endpoint.extra_names.clone();
        names.insert(self.endpoint.address.host.clone());
        if let Some(rotation) = self.rotation() {
            names.insert(rotation.target.host.clone());
            if let Some(other) = &rotation.other
                && rotation.stage < Stage::Drop
            {
                names.insert(other.host.clone());
            }
        }
        names.retain(|name| !name.is_empty());
        names
    }

    /// Names that no member's certificate may cover now, except those of its own machine.
    pub fn unwanted_names(&self) -> BTreeSet<String> {
        let Some(rotation) = self.rotation().filter(|r| r.stage >= Stage::Drop) else {
            return BTreeSet::new();
        };
        let other = rotation.other.iter().map(|other| other.host.clone());
        let wanted = self.wanted_names();
        let unwanted = rotation.drop.iter().cloned().chain(other);
        unwanted.filter(|name| !wanted.contains(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{address, intent, rotation};

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn the_old_name_is_wanted_until_the_drop_stage() {
        for (stage, current, wanted, unwanted) in [
            (Stage::Accept, "a", vec!["a", "b", "x"], vec![]),
            (Stage::Switch, "b", vec!["a", "b", "x"], vec![]),
            (Stage::Soak, "b", vec!["a", "b", "x"], vec![]),
            (Stage::Drop, "b", vec!["b", "x"], vec!["a", "y"]),
            (Stage::Retire, "b", vec!["b", "x"], vec!["a", "y"]),
        ] {
            let mut active = intent(1);
            active.endpoint.address = address(current, 1);
            active.endpoint.extra_names = set(&["x"]);
            let mut suspended = active.clone();
            let mut rotation = rotation(address("a", 1), address("b", 1), stage);
            rotation.drop = set(&["y"]);
            suspended.suspended_rotation = Some(rotation.clone());
            active.operation = Some(ActiveOperation::Rotation(rotation));
            for intent in [active, suspended] {
                assert_eq!(intent.wanted_names(), set(&wanted), "{stage:?}");
                assert_eq!(intent.unwanted_names(), set(&unwanted), "{stage:?}");
            }
        }
    }

    #[test]
    fn a_host_that_only_changes_its_port_is_never_unwanted() {
        let mut intent = intent(1);
        intent.endpoint.address = address("a", 2);
        let rotation = rotation(address("a", 1), address("a", 2), Stage::Drop);
        intent.operation = Some(ActiveOperation::Rotation(rotation));
        assert!(intent.unwanted_names().is_empty());
    }
}
