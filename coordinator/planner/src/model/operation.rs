//! The state of each operation: what the operator requested, and the progress that cannot be observed on the nodes.
//!
//! The coordinator stores these types in its records, so their serde form must not change. Their logic is in [`crate::operations`].

mod rotation;

pub use rotation::*;

use super::{Facts, NodeName, Time, UNREACHABLE_AFTER_MS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The operation that a cluster is undergoing. There is at most one. An apply has no variant, because it only changes the desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActiveOperation {
    Recovery(Recovery),
    Shutdown(Shutdown),
    Drill(Drill),
    Rotation(Rotation),
    Renewal(Renewal),
    Removal(Leaving),
    OrphanRemoval(Stray),
}

/// The operator's word, and what is done of it that no observation tells.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The agent makes a cluster of one only once for each.
    pub id: String,
    /// Whose data becomes the cluster's.
    pub node: NodeName,
    /// It is put back to this snapshot first, which lies on its machine.
    #[serde(default)]
    pub snapshot: Option<String>,
    /// Machines that do not come back, on the operator's word.
    pub gone: BTreeSet<NodeName>,
    /// Machines that the operator named as lost, but whose agents still seemed to answer. They count as gone once they fall silent.
    #[serde(default)]
    pub expendable: BTreeSet<NodeName>,
    /// Members whose etcd was stopped for it.
    #[serde(default)]
    pub stopped: BTreeSet<NodeName>,
    /// The cluster of one was made.
    #[serde(default)]
    pub made: bool,
}

impl Recovery {
    /// The expendable machines that have fallen silent and are not yet recorded as gone.
    pub fn newly_gone(&self, facts: &Facts, now: Time) -> Vec<NodeName> {
        let silent = |name: &&NodeName| facts.node(name).is_silent(UNREACHABLE_AFTER_MS, now);
        let pending = self.expendable.difference(&self.gone);
        pending.filter(silent).cloned().collect()
    }
}

/// The operator's word.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shutdown {
    pub wanted: Wanted,
    /// When it was given.
    pub since: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    Stopped,
    Running,
    /// Its record is to go, after the nodes that are to be reset ([`Facts::dirty`]).
    Forgotten,
}

/// The operator's word, and what is done of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub part: Part,
    /// Whose part is taken down; of a pod, who measures.
    pub node: NodeName,
    /// NAMESPACE/NAME, of a pod.
    pub pod: String,
    /// Who measures.
    pub observer: NodeName,
    pub seconds: u32,
    /// Clients may be without a way to the cluster meanwhile.
    pub accept_downtime: bool,
    pub since: Time,
    /// Writes through the endpoint are answered: the part may go down.
    pub answered: bool,
    /// The part is back.
    pub returned: bool,
    pub measured: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    ControlPlane,
    LoadBalancer,
    /// All that the node runs of the cluster.
    Node,
    /// Some pod, which whoever measures evicts itself: no node goes down.
    Pod,
}

/// Certificates issued before `since` are to be replaced on these nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub since_unix: i64,
    pub nodes: BTreeSet<NodeName>,
}

/// The operator's word, and what is done of it that no observation tells.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaving {
    pub node: NodeName,
    /// Whose certificate is taken back at the end; empty: the machine has enrolled anew already.
    pub identity: String,
    /// It is gone for good: nothing is waited for that only it could do.
    pub dead: bool,
    /// Who takes its place. The same name: another machine, or the same one reinstalled.
    pub successor: Option<NodeName>,
    /// On the operator's word it goes whatever storage says.
    #[serde(default)]
    pub without_storage: bool,
    #[serde(default)]
    pub drained: bool,
    #[serde(default)]
    pub stopped: bool,
    /// From etcd, which tells that only while it has a quorum.
    #[serde(default)]
    pub removed: bool,
    #[serde(default)]
    pub reset: bool,
    #[serde(default)]
    pub deleted: bool,
}

impl Leaving {
    /// Then there is no way back.
    pub fn serves_no_more(&self) -> bool {
        self.stopped || self.removed || self.reset || self.deleted
    }
}

/// A member that is to go, on the operator's word.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stray {
    pub member: u64,
    pub peer_url: String,
}
