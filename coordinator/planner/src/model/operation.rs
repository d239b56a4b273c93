//! The state of each operation: what the operator requested, and the progress that cannot be observed on the nodes.
//!
//! The coordinator stores these types in its records, so their serde form must not change. Their logic is in [`crate::operations`].

mod endpoint_rotation;
mod key_rotation;
mod maintenance;
mod repair;
mod volumes;

pub use endpoint_rotation::*;
pub use key_rotation::*;
pub use maintenance::*;
pub use repair::*;
pub use volumes::*;

use super::{Facts, NodeName, Time, UNREACHABLE_AFTER_MS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The operation that a cluster is undergoing. There is at most one. An apply has no variant, because it only changes the desired state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActiveOperation {
    Adoption(Adoption),
    Recovery(Recovery),
    Shutdown(Shutdown),
    Drill(Drill),
    EndpointRotation(EndpointRotation),
    Renewal(Renewal),
    Removal(Removal),
    OrphanRemoval(OrphanRemoval),
    Maintenance(NodeMaintenance),
    Repair(Repair),
    KeyRotation(KeyRotation),
    VolumeCopy(VolumeCopy),
    VolumeSwitch(VolumeSwitch),
}

/// The adoption of a running cluster. The nodes that remain are in [`Facts::unadopted`], because some may outlast the operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {}

/// A recovery from the loss of quorum, or the restore of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The agent forces a new cluster only once for each ID.
    pub id: String,
    /// The survivor whose data the cluster keeps.
    pub node: NodeName,
    /// A snapshot on the survivor that is restored first.
    #[serde(default)]
    pub snapshot: Option<String>,
    /// The address that the survivor has lost. The desired state already has its new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_address: Option<String>,
    /// Machines that the operator has declared lost.
    #[serde(rename = "gone")]
    pub lost: BTreeSet<NodeName>,
    /// Machines that the operator named as lost, but whose agents still seemed to answer. They count as gone once they fall silent.
    #[serde(default, rename = "expendable")]
    pub lost_when_silent: BTreeSet<NodeName>,
    /// Members whose etcd the recovery has stopped.
    #[serde(default)]
    pub stopped: BTreeSet<NodeName>,
    /// The single-member cluster has been created.
    #[serde(default, rename = "made")]
    pub forced: bool,
}

impl Recovery {
    /// The expendable machines that have fallen silent and are not yet recorded as gone.
    pub fn newly_lost(&self, facts: &Facts, now: Time) -> Vec<NodeName> {
        let silent = |name: &&NodeName| facts.node(name).is_silent(UNREACHABLE_AFTER_MS, now);
        let pending = self.lost_when_silent.difference(&self.lost);
        pending.filter(silent).cloned().collect()
    }
}

/// A request to stop, start or forget the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shutdown {
    pub wanted: ShutdownTarget,
    /// When it was requested.
    pub since: Time,
    /// The resets of a forgotten cluster also delete the volumes under these roots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_roots: Vec<String>,
}

impl Shutdown {
    pub fn new(wanted: ShutdownTarget, since: Time) -> Self {
        Shutdown {
            wanted,
            since,
            volume_roots: Vec::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShutdownTarget {
    Stopped,
    Running,
    /// The cluster's record is deleted once the nodes in [`Facts::dirty`] have been reset.
    Forgotten,
}

/// A drill, which takes one part of the cluster down and measures the effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub part: DrillTarget,
    /// The node whose part is taken down. In a pod drill it is the observer.
    pub node: NodeName,
    /// NAMESPACE/NAME, in a pod drill.
    pub pod: String,
    /// The storage class that a volume drill uses. It is empty for the default class.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage_class: String,
    /// The node that measures.
    pub observer: NodeName,
    pub seconds: u32,
    /// Clients may lose access to the cluster meanwhile.
    pub accept_downtime: bool,
    pub since: Time,
    /// Writes through the endpoint have succeeded, so the part may be taken down.
    pub answered: bool,
    /// The part is running again.
    pub returned: bool,
    pub measured: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrillTarget {
    #[default]
    ControlPlane,
    LoadBalancer,
    /// All of the cluster's services on the node.
    Node,
    /// The node's connection to the network. Its services keep running.
    Network,
    /// A pod, which the observer evicts. No node goes down.
    Pod,
    /// The network of a node on which a pod writes to a volume, until the pod has moved.
    Volume,
}

impl DrillTarget {
    pub fn cuts_network(self) -> bool {
        matches!(self, DrillTarget::Network | DrillTarget::Volume)
    }
}

/// A renewal of the certificates on `nodes` that were issued before `since_unix`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub since_unix: i64,
    pub nodes: BTreeSet<NodeName>,
}

/// The removal or replacement of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    pub node: NodeName,
    /// The agent identity to revoke at the end. It is empty if the machine has already enrolled again.
    pub identity: String,
    /// The operator has declared the node dead, so steps that would run on it are skipped.
    pub dead: bool,
    /// The replacement. It has the same name if it is a new or reinstalled machine that takes over that name.
    #[serde(rename = "successor")]
    pub replacement: Option<NodeName>,
    /// The same machine joins again, so it keeps its identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejoin: Option<Rejoin>,
    /// The operator has overridden the storage check.
    #[serde(default)]
    pub without_storage: bool,
    /// The claims, as `NAMESPACE/NAME`, whose data the operator gives up with the node.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost_volumes: BTreeSet<String>,
    /// The ID of the directories that the replacement gets for the node's volumes. `None` if it cannot get them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carry_id: Option<String>,
    /// The node had volumes to carry when the removal began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub carries_volumes: bool,
    /// A volume may point to the replacement, and others have yet to follow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_releasing: bool,
    /// The stop of its server has been ordered. Only a report shows that the server still runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// Its reset has been ordered. It may have run, in whole or in part, although no result says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_resetting: bool,
    #[serde(default)]
    pub drained: bool,
    #[serde(default)]
    pub stopped: bool,
    /// Its member was removed. This is recorded because etcd only reports it while it has a quorum.
    #[serde(default)]
    pub removed: bool,
    #[serde(default)]
    pub reset: bool,
    #[serde(default)]
    pub deleted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejoin {
    /// Only the node's etcd member is rebuilt. Its kubelet, its pods and its Node object stay.
    Member,
    /// The node is reset, and joins with the address that it has now.
    AtAddress(String),
}

impl Removal {
    /// The graceful removal of a node, before its first step.
    pub fn new(node: NodeName, identity: String) -> Self {
        Removal {
            node,
            identity,
            ..Removal::default()
        }
    }

    /// Whether the node's machine has a coordinator, which ends when its certificate is revoked.
    pub fn removes_coordinator(&self, facts: &Facts) -> bool {
        !self.identity.is_empty() && facts.coordinators.machines.contains(&self.node)
    }

    pub fn rebuilds_member(&self) -> bool {
        self.rejoin == Some(Rejoin::Member)
    }

    /// Whether the removal can no longer be cancelled or abandoned.
    pub fn must_complete(&self) -> bool {
        self.is_releasing || self.is_resetting || self.is_irreversible()
    }

    /// Whether the node has begun to leave the cluster.
    pub fn is_irreversible(&self) -> bool {
        self.stopped || self.removed || self.reset || self.deleted
    }
}

/// The removal of an orphaned etcd member at the operator's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrphanRemoval {
    pub member: u64,
    pub peer_url: String,
}
