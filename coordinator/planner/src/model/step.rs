//! Steps, which the engine turns into orders for agents.

mod key_part;
mod kind;
mod phase;
mod properties;

pub use key_part::KeyPart;
pub use kind::*;
pub use phase::Phase;
pub use properties::*;

use super::node::{Distribution, NodeName};
use super::services::ServiceUpdate;
use super::volumes::{Claim, ClaimChange, Directory, DirectoryChange, Release};
use std::collections::BTreeSet;

/// A step that does not change etcd's membership. Any number of these may run in parallel.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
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
    /// Configures a load balancer of which only the frontends of Services are outdated.
    PublishServices {
        node: NodeName,
        members: BTreeSet<NodeName>,
    },
    UpdateServices {
        via: NodeName,
        updates: Vec<ServiceUpdate>,
    },
    FitTraefik {
        via: NodeName,
    },
    WriteCertificate {
        via: NodeName,
        namespaces: Vec<String>,
    },
    /// Removes the load balancer from a node that has lost that role.
    RemoveBalancer {
        node: NodeName,
    },
    /// Adds the packages of the virtual IP or the node-local proxy to an installed node.
    AddPackages {
        node: NodeName,
    },
    ConfigureLocalProxy {
        node: NodeName,
        /// The backends. `None` removes the proxy.
        members: Option<BTreeSet<NodeName>>,
    },
    /// Checks from this node that the network carries the virtual IP.
    ProbeVirtualIp {
        node: NodeName,
    },
    /// Spreads cluster DNS as a part of an apply.
    PlaceDns {
        via: NodeName,
    },
    /// Spreads it again in the background, for example after a node has returned or kubeadm has replaced the Deployment.
    SpreadDns {
        via: NodeName,
    },
    /// Records on a running node that it belongs to the cluster.
    Adopt {
        node: NodeName,
    },
    /// Writes the cluster file's `files` on a node that has not joined yet.
    WriteFiles {
        node: NodeName,
    },
    /// Checks that the node can be updated, and downloads what it needs.
    PrepareUpdate {
        node: NodeName,
    },
    /// Saves an etcd snapshot before an update.
    TakeSnapshot {
        node: NodeName,
    },
    /// Restarts a control plane's etcd with the patch release that its next minor release requires.
    UpdateEtcd {
        node: NodeName,
    },
    /// Restarts the changed static pods of a control plane, or a member of a standalone etcd.
    UpdateControlPlane {
        node: NodeName,
    },
    /// Updates kubeadm's ConfigMaps, kube-proxy and CoreDNS.
    UpdateCluster {
        via: NodeName,
    },
    /// Updates the node's kubelet and container runtime.
    UpdateNode {
        node: NodeName,
    },
    CreateCa {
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
        only_if_unused: bool,
    },
    Reset {
        node: NodeName,
    },
    /// Sets the SANs of a control plane's serving certificate.
    SetSans {
        node: NodeName,
    },
    /// Checks from this node that the endpoint, or the rotation's target, leads to this cluster.
    Probe {
        node: NodeName,
    },
    /// Updates the API objects that refer to the endpoint.
    UpdateEndpointObjects {
        via: NodeName,
    },
    /// Updates the node's files that refer to the endpoint.
    UpdateKubeconfigs {
        node: NodeName,
    },
    RestartProxies {
        via: NodeName,
        nodes: BTreeSet<NodeName>,
    },
    Renew {
        node: NodeName,
    },
    /// Does a part of a key rotation for the node.
    RotateKeys {
        part: KeyPart,
        node: NodeName,
        via: NodeName,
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
    Reboot {
        node: NodeName,
    },
    DownloadPatches {
        node: NodeName,
    },
    InstallPatches {
        node: NodeName,
    },
    /// Runs the repair's current repair.
    Repair {
        node: NodeName,
        /// The control plane that signs the kubelet's new certificate, if the repair needs one.
        signer: Option<NodeName>,
    },
    /// Sets aside the data of a member that has been removed.
    DiscardMember {
        node: NodeName,
    },
    /// Makes a drained node schedulable again.
    Uncordon {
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
    TransferLeadership {
        node: NodeName,
        leader: u64,
        transferee: u64,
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
        purpose: StoragePurpose,
    },
    /// Finishes or undoes what storage checks have begun in Ceph.
    TidyCeph {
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
    /// Restarts the node's API server with the current members of the external etcd.
    SetEtcdServers {
        node: NodeName,
    },
    TendDirectories {
        node: NodeName,
        changes: Vec<DirectoryChange>,
    },
    TendClaims {
        via: NodeName,
        changes: Vec<ClaimChange>,
    },
    /// Keeps pods off the claims, and ends those that use them.
    HoldVolumes {
        via: NodeName,
        claims: Vec<Claim>,
    },
    ReleaseVolumes {
        via: NodeName,
        releases: Vec<Release>,
    },
    /// Fetches the data of a held claim from its node.
    CarryVolume {
        node: NodeName,
        from: Box<Claim>,
        to: Box<Directory>,
    },
    /// Copies claims into new directories on their node, as they are at one instant.
    CopyVolumes {
        node: NodeName,
        copies: Vec<(Claim, Directory)>,
    },
}

impl Step {
    pub fn kind(&self) -> StepKind {
        match self {
            Step::Preflight { .. } => StepKind::Preflight,
            Step::Install { .. } => StepKind::Install,
            Step::ConfigureBalancer { .. } | Step::RemoveBalancer { .. } => {
                StepKind::ConfigureBalancer
            }
            Step::AddPackages { .. } => StepKind::AddPackages,
            Step::ConfigureLocalProxy { .. } => StepKind::ConfigureLocalProxy,
            Step::ProbeVirtualIp { .. } => StepKind::ProbeVirtualIp,
            Step::PlaceDns { .. } => StepKind::PlaceDns,
            Step::SpreadDns { .. } => StepKind::SpreadDns,
            Step::Adopt { .. } => StepKind::Adopt,
            Step::WriteFiles { .. } => StepKind::WriteFiles,
            Step::PrepareUpdate { .. } => StepKind::PrepareUpdate,
            Step::TakeSnapshot { .. } => StepKind::TakeSnapshot,
            Step::UpdateEtcd { .. } => StepKind::UpdateEtcd,
            Step::UpdateControlPlane { .. } => StepKind::UpdateControlPlane,
            Step::UpdateCluster { .. } => StepKind::UpdateCluster,
            Step::UpdateNode { .. } => StepKind::UpdateNode,
            Step::CreateCa { .. } => StepKind::CreateCa,
            Step::Prepare { .. } => StepKind::Prepare,
            Step::Finish { .. } => StepKind::Finish,
            Step::JoinWorker { .. } => StepKind::JoinWorker,
            Step::ApplyManifests { .. } => StepKind::ApplyManifests,
            Step::UploadConfig { .. } => StepKind::UploadConfig,
            Step::ConfigureNode { .. } => StepKind::ConfigureNode,
            Step::DeleteNode { .. } => StepKind::DeleteNode,
            Step::Reset { .. } => StepKind::Reset,
            Step::SetSans { .. } => StepKind::SetSans,
            Step::Probe { .. } => StepKind::Probe,
            Step::UpdateEndpointObjects { .. } => StepKind::UpdateEndpointObjects,
            Step::UpdateKubeconfigs { .. } => StepKind::UpdateKubeconfigs,
            Step::RestartProxies { .. } => StepKind::RestartProxies,
            Step::Renew { .. } => StepKind::Renew,
            Step::RotateKeys { part, .. } => part.step(),
            Step::ApproveServing { .. } => StepKind::ApproveServing,
            Step::Drain { .. } => StepKind::Drain,
            Step::Uncordon { .. } => StepKind::Uncordon,
            Step::Reboot { .. } => StepKind::Reboot,
            Step::DownloadPatches { .. } => StepKind::DownloadPatches,
            Step::InstallPatches { .. } => StepKind::InstallPatches,
            Step::Repair { .. } => StepKind::Repair,
            Step::DiscardMember { .. } => StepKind::DiscardMember,
            Step::TransferLeadership { .. } => StepKind::TransferLeadership,
            Step::StopServing { .. } => StepKind::StopServing,
            Step::TaintNode { .. } => StepKind::TaintNode,
            Step::UntaintNode { .. } => StepKind::UntaintNode,
            Step::StopNode { .. } => StepKind::StopNode,
            Step::StartNode { .. } => StepKind::StartNode,
            Step::CheckStorage { .. } => StepKind::CheckStorage,
            Step::TidyCeph { .. } => StepKind::TidyCeph,
            Step::Measure { .. } => StepKind::Measure,
            Step::TakeDown { .. } => StepKind::TakeDown,
            Step::SetEtcdServers { .. } => StepKind::SetEtcdServers,
            Step::TendDirectories { .. } => StepKind::TendDirectories,
            Step::TendClaims { .. } => StepKind::TendClaims,
            Step::PublishServices { .. } => StepKind::PublishServices,
            Step::UpdateServices { .. } => StepKind::UpdateServices,
            Step::FitTraefik { .. } => StepKind::FitTraefik,
            Step::WriteCertificate { .. } => StepKind::WriteCertificate,
            Step::HoldVolumes { .. } => StepKind::HoldVolumes,
            Step::ReleaseVolumes { .. } => StepKind::ReleaseVolumes,
            Step::CarryVolume { .. } => StepKind::CarryVolume,
            Step::CopyVolumes { .. } => StepKind::CopyVolumes,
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
            AtRest::WithKubernetes => distribution.has_kubernetes(),
            AtRest::ForImports => matches!(self, Step::Install { images_only, .. } if *images_only),
            AtRest::ForOrphans => {
                matches!(self, Step::DeleteNode { only_if_unused, .. } if *only_if_unused)
            }
        }
    }

    /// The node that runs the step, and its subject.
    pub fn nodes(&self) -> (&NodeName, &NodeName) {
        match self {
            Step::Preflight { node }
            | Step::Install { node, .. }
            | Step::ConfigureBalancer { node, .. }
            | Step::PublishServices { node, .. }
            | Step::RemoveBalancer { node }
            | Step::AddPackages { node }
            | Step::ConfigureLocalProxy { node, .. }
            | Step::ProbeVirtualIp { node }
            | Step::Adopt { node }
            | Step::WriteFiles { node }
            | Step::PrepareUpdate { node }
            | Step::TakeSnapshot { node }
            | Step::UpdateEtcd { node }
            | Step::UpdateControlPlane { node }
            | Step::UpdateNode { node }
            | Step::CreateCa { node }
            | Step::Prepare { node, .. }
            | Step::Finish { node }
            | Step::JoinWorker { node, .. }
            | Step::Reset { node }
            | Step::SetSans { node }
            | Step::Probe { node }
            | Step::UpdateKubeconfigs { node }
            | Step::TransferLeadership { node, .. }
            | Step::StopServing { node }
            | Step::StopNode { node }
            | Step::StartNode { node }
            | Step::TakeDown { node }
            | Step::Reboot { node }
            | Step::DownloadPatches { node }
            | Step::InstallPatches { node }
            | Step::Repair { node, .. }
            | Step::DiscardMember { node }
            | Step::SetEtcdServers { node }
            | Step::TendDirectories { node, .. }
            | Step::CarryVolume { node, .. }
            | Step::CopyVolumes { node, .. }
            | Step::Renew { node } => (node, node),
            Step::ConfigureNode { node, via }
            | Step::DeleteNode { node, via, .. }
            | Step::TaintNode { node, via }
            | Step::UntaintNode { node, via }
            | Step::CheckStorage { node, via, .. }
            | Step::Measure { node, via }
            | Step::RotateKeys { node, via, .. }
            | Step::Uncordon { node, via }
            | Step::Drain { node, via } => (via, node),
            Step::ApplyManifests { via }
            | Step::UploadConfig { via }
            | Step::UpdateCluster { via }
            | Step::PlaceDns { via }
            | Step::SpreadDns { via }
            | Step::TidyCeph { via }
            | Step::UpdateEndpointObjects { via }
            | Step::RestartProxies { via, .. }
            | Step::UpdateServices { via, .. }
            | Step::FitTraefik { via }
            | Step::WriteCertificate { via, .. }
            | Step::TendClaims { via, .. }
            | Step::HoldVolumes { via, .. }
            | Step::ReleaseVolumes { via, .. }
            | Step::ApproveServing { via } => (via, via),
        }
    }
}

/// What is about to happen to a node, for which the storage check prepares Ceph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoragePurpose {
    /// Nothing happens to the node yet.
    Ask,
    /// The node stops, and returns with its disks.
    Stop,
    /// The node leaves once its data has moved.
    Evacuate,
    /// The node leaves, and its data is restored from the other copies.
    Remove,
}

/// A step of a membership change.
#[derive(Clone, Debug, PartialEq)]
pub enum MembershipStep {
    /// Bootstraps a single-member cluster.
    Bootstrap {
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
            MembershipStep::Bootstrap { .. } => StepKind::Bootstrap,
            MembershipStep::Add { .. } => StepKind::AddMember,
            MembershipStep::Start { .. } => StepKind::StartMember,
            MembershipStep::Promote { .. } => StepKind::PromoteMember,
            MembershipStep::Remove { .. } => StepKind::RemoveMember,
            MembershipStep::Recover { .. } => StepKind::Recover,
        }
    }

    pub fn nodes(&self) -> (&NodeName, &NodeName) {
        match self {
            MembershipStep::Bootstrap { node }
            | MembershipStep::Recover { node }
            | MembershipStep::Start { node, .. } => (node, node),
            MembershipStep::Add { node, via, .. }
            | MembershipStep::Promote { node, via, .. }
            | MembershipStep::Remove { node, via, .. } => (via, node),
        }
    }
}
