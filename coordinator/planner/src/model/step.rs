//! Steps, which the engine turns into orders for agents.

mod kind;
mod phase;

pub use kind::*;
pub use phase::Phase;

use super::node::{Distribution, NodeName};
use std::collections::BTreeSet;

/// A step that does not change etcd's membership. Any number of these may run in parallel.
#[derive(Clone, Debug, PartialEq)]
pub enum SideStep {
    Preflight {
        node: NodeName,
    },
    Install {
        node: NodeName,
        /// The node is installed already, and only imports the image archives that have changed.
        images_only: bool,
    },
    ConfigureBalancer {
        node: NodeName,
        members: BTreeSet<NodeName>,
    },
    CreateAuthority {
        node: NodeName,
    },
    /// Does everything of a control plane's join that needs no membership lock. The CAs are copied from `from`.
    Prepare {
        node: NodeName,
        from: NodeName,
    },
    Finish {
        node: NodeName,
    },
    JoinWorker {
        node: NodeName,
        via: NodeName,
    },
    ApplyManifests {
        via: NodeName,
    },
    /// Updates kubeadm's ConfigMaps to the changed `kubernetes.config`.
    UploadConfig {
        via: NodeName,
    },
    ConfigureNode {
        node: NodeName,
        via: NodeName,
    },
    DeleteNode {
        node: NodeName,
        via: NodeName,
        /// Delete the object only if no kubelet has ever updated it.
        unwritten: bool,
    },
    Reset {
        node: NodeName,
    },
    /// Sets the SANs of a control plane's serving certificate.
    SetNames {
        node: NodeName,
    },
    /// Checks from this node that the endpoint, or the rotation's target, leads to this cluster.
    Probe {
        node: NodeName,
    },
    /// Updates the API objects that refer to the endpoint.
    SetObjects {
        via: NodeName,
    },
    /// Updates the node's files that refer to the endpoint.
    SetCarriers {
        node: NodeName,
    },
    RestartProxies {
        via: NodeName,
        nodes: BTreeSet<NodeName>,
    },
    Renew {
        node: NodeName,
    },
    /// Approves the kubelets' serving certificate requests that match their nodes.
    ApproveServing {
        via: NodeName,
    },
    /// Cordons the node and evicts its pods.
    Drain {
        node: NodeName,
        via: NodeName,
    },
    /// Taints a dead node as out of service, which frees its pods and volumes.
    TaintNode {
        node: NodeName,
        via: NodeName,
    },
    /// Removes that taint once the node has returned and its old pods have terminated.
    UntaintNode {
        node: NodeName,
        via: NodeName,
    },
    /// Holds this voter's client requests while the leadership is transferred. Every voter runs this step.
    HandOver {
        node: NodeName,
        leader: u64,
        heir: u64,
    },
    /// Gracefully stops a control plane from serving before its removal.
    StopServing {
        node: NodeName,
    },
    /// Stops all of the cluster's services on the node.
    StopNode {
        node: NodeName,
    },
    StartNode {
        node: NodeName,
    },
    /// Runs the storage check for the node.
    CheckStorage {
        node: NodeName,
        via: NodeName,
    },
    /// Measures the effect on clients of a drill on the node.
    Measure {
        node: NodeName,
        via: NodeName,
    },
    /// Takes the drill's target down for a bounded time.
    TakeDown {
        node: NodeName,
    },
}

impl SideStep {
    pub fn kind(&self) -> StepKind {
        match self {
            SideStep::Preflight { .. } => StepKind::Preflight,
            SideStep::Install { .. } => StepKind::Install,
            SideStep::ConfigureBalancer { .. } => StepKind::ConfigureBalancer,
            SideStep::CreateAuthority { .. } => StepKind::CreateAuthority,
            SideStep::Prepare { .. } => StepKind::Prepare,
            SideStep::Finish { .. } => StepKind::Finish,
            SideStep::JoinWorker { .. } => StepKind::JoinWorker,
            SideStep::ApplyManifests { .. } => StepKind::ApplyManifests,
            SideStep::UploadConfig { .. } => StepKind::UploadConfig,
            SideStep::ConfigureNode { .. } => StepKind::ConfigureNode,
            SideStep::DeleteNode { .. } => StepKind::DeleteNode,
            SideStep::Reset { .. } => StepKind::Reset,
            SideStep::SetNames { .. } => StepKind::SetNames,
            SideStep::Probe { .. } => StepKind::Probe,
            SideStep::SetObjects { .. } => StepKind::SetObjects,
            SideStep::SetCarriers { .. } => StepKind::SetCarriers,
            SideStep::RestartProxies { .. } => StepKind::RestartProxies,
            SideStep::Renew { .. } => StepKind::Renew,
            SideStep::ApproveServing { .. } => StepKind::ApproveServing,
            SideStep::Drain { .. } => StepKind::Drain,
            SideStep::HandOver { .. } => StepKind::HandOver,
            SideStep::StopServing { .. } => StepKind::StopServing,
            SideStep::TaintNode { .. } => StepKind::TaintNode,
            SideStep::UntaintNode { .. } => StepKind::UntaintNode,
            SideStep::StopNode { .. } => StepKind::StopNode,
            SideStep::StartNode { .. } => StepKind::StartNode,
            SideStep::CheckStorage { .. } => StepKind::CheckStorage,
            SideStep::Measure { .. } => StepKind::Measure,
            SideStep::TakeDown { .. } => StepKind::TakeDown,
        }
    }

    /// The node that the step acts on, which may differ from the node that runs it.
    pub fn subject(&self) -> &NodeName {
        self.nodes().1
    }

    /// Whether the step may start while no operation is under way.
    pub fn is_allowed_at_rest(&self, distribution: Distribution) -> bool {
        match self.kind().properties().at_rest {
            AtRest::Never => false,
            AtRest::Always => true,
            AtRest::OnKubeadm => distribution == Distribution::Kubeadm,
            AtRest::ForOrphans => matches!(
                self,
                SideStep::DeleteNode {
                    unwritten: true,
                    ..
                }
            ),
        }
    }

    /// The node that runs the step, and its subject.
    pub fn nodes(&self) -> (&NodeName, &NodeName) {
        match self {
            SideStep::Preflight { node }
            | SideStep::Install { node, .. }
            | SideStep::ConfigureBalancer { node, .. }
            | SideStep::CreateAuthority { node }
            | SideStep::Prepare { node, .. }
            | SideStep::Finish { node }
            | SideStep::JoinWorker { node, .. }
            | SideStep::Reset { node }
            | SideStep::SetNames { node }
            | SideStep::Probe { node }
            | SideStep::SetCarriers { node }
            | SideStep::HandOver { node, .. }
            | SideStep::StopServing { node }
            | SideStep::StopNode { node }
            | SideStep::StartNode { node }
            | SideStep::TakeDown { node }
            | SideStep::Renew { node } => (node, node),
            SideStep::ConfigureNode { node, via }
            | SideStep::DeleteNode { node, via, .. }
            | SideStep::TaintNode { node, via }
            | SideStep::UntaintNode { node, via }
            | SideStep::CheckStorage { node, via }
            | SideStep::Measure { node, via }
            | SideStep::Drain { node, via } => (via, node),
            SideStep::ApplyManifests { via }
            | SideStep::UploadConfig { via }
            | SideStep::SetObjects { via }
            | SideStep::RestartProxies { via, .. }
            | SideStep::ApproveServing { via } => (via, via),
        }
    }
}

/// A step of a membership change.
#[derive(Clone, Debug, PartialEq)]
pub enum MembershipStep {
    /// Bootstraps a single-member cluster.
    Found {
        node: NodeName,
    },
    Add {
        node: NodeName,
        via: NodeName,
        peer_url: String,
        expected_voters: Vec<u64>,
    },
    Start {
        node: NodeName,
        member: u64,
    },
    Promote {
        node: NodeName,
        via: NodeName,
        member: u64,
        peer_url: String,
    },
    Remove {
        node: NodeName,
        via: NodeName,
        member: u64,
        peer_url: String,
        /// Remove the member only if it has not started.
        unstarted: bool,
        /// Allows the removal of a voter, which the operator requested or which never started. Without it only a learner may be removed.
        voter: Option<VoterRemoval>,
    },
    /// Forces a single-member cluster from the node's data, after a permanent loss of quorum.
    Recover {
        node: NodeName,
    },
}

/// The preconditions for removing a voter. The agent checks them again before it acts.
#[derive(Clone, Debug, PartialEq)]
pub struct VoterRemoval {
    pub expected_voters: Vec<u64>,
    /// The member must not respond.
    pub dead: bool,
}

impl MembershipStep {
    pub fn kind(&self) -> StepKind {
        match self {
            MembershipStep::Found { .. } => StepKind::Found,
            MembershipStep::Add { .. } => StepKind::AddMember,
            MembershipStep::Start { .. } => StepKind::StartMember,
            MembershipStep::Promote { .. } => StepKind::PromoteMember,
            MembershipStep::Remove { .. } => StepKind::RemoveMember,
            MembershipStep::Recover { .. } => StepKind::Recover,
        }
    }

    pub fn nodes(&self) -> (&NodeName, &NodeName) {
        match self {
            MembershipStep::Found { node }
            | MembershipStep::Recover { node }
            | MembershipStep::Start { node, .. } => (node, node),
            MembershipStep::Add { node, via, .. }
            | MembershipStep::Promote { node, via, .. }
            | MembershipStep::Remove { node, via, .. } => (via, node),
        }
    }
}
