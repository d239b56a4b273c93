//! What running nodes lack of the cluster file, and how far the rollout of it has come.

use super::{Digest, NodeName};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredUpdate {
    /// An operation is rolling the changes out. Otherwise only the nodes that it left cordoned are put back.
    pub active: bool,
    /// The checks have passed, and this operation has begun to change the cluster.
    pub begun: bool,
    /// The last apply ended before it had rolled the file out.
    pub halted: bool,
    /// A snapshot has yet to be taken.
    pub snapshot: bool,
    /// The control planes, or the members of a standalone etcd, whose servers lack a change.
    pub servers: BTreeSet<NodeName>,
    /// The `servers` whose etcd member restarts.
    pub restarts_etcd: BTreeSet<NodeName>,
    /// The `servers` whose etcd member must run a later patch release before any server is updated.
    pub etcd_patch: BTreeSet<NodeName>,
    /// The `servers` whose last update has no result that says what they run.
    pub uncertain: BTreeSet<NodeName>,
    /// kubeadm's ConfigMaps, kube-proxy or CoreDNS lack a change.
    pub cluster: bool,
    /// The nodes whose kubelet, container runtime or files lack a change.
    pub nodes: BTreeSet<NodeName>,
    /// The servers will verify certificates that the kubelets get only with their own update.
    pub kubelets_first: bool,
    /// The nodes that have yet to be drained for their update.
    pub to_drain: BTreeSet<NodeName>,
    /// The nodes that a drain may have cordoned.
    pub cordoned: BTreeSet<NodeName>,
    /// The nodes that had not joined when the file was applied.
    pub joining: BTreeSet<NodeName>,
    /// The nodes that were installed from an earlier file.
    pub installed_earlier: BTreeSet<NodeName>,
    /// The digest of the `files` of each node that has any.
    pub files: BTreeMap<NodeName, Digest>,
    /// How many workers are updated at a time.
    pub max_unavailable: usize,
}

impl DesiredUpdate {
    pub fn is_empty(&self) -> bool {
        !self.lacks_control_plane() && self.nodes.is_empty()
    }

    /// Whether the servers or the cluster's objects lack a change.
    pub fn lacks_control_plane(&self) -> bool {
        !self.servers.is_empty() || self.cluster
    }

    /// Whether a node that joined now would be ahead of the control planes.
    pub fn is_halted(&self) -> bool {
        self.halted && self.lacks_control_plane()
    }
}
