//! The reasons why the planner waits.

mod messages;

use super::node::{Capability, NodeName};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    NotEnrolled(NodeName),
    Offline(NodeName),
    /// The node is unreachable, and may have bootstrapped or joined the cluster.
    MayHoldData(NodeName),
    /// The node bootstrapped before the coordinator's backup and has lost its data. Others may have joined since.
    BootstrapDataLost(NodeName),
    MemberListUnknown,
    MemberListConflict(String),
    MemberNotStarted {
        peer_url: String,
    },
    LearnerPresent {
        peer_url: String,
    },
    MemberHealthUnknown {
        name: String,
    },
    MemberNotServing {
        name: String,
    },
    NoLeader {
        name: String,
    },
    LeadersDisagree,
    TermsDisagree,
    Alarm {
        alarm: String,
    },
    Lagging {
        name: String,
        entries: u64,
    },
    DatabaseNearQuota {
        name: String,
        bytes: u64,
        quota: u64,
    },
    NotStableYet {
        remaining_ms: u64,
    },
    AddingRisksQuorum {
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    AlreadyVoter {
        peer_url: String,
    },
    NotPrepared(NodeName),
    ApiNotReady(NodeName),
    CertificatesExpired(NodeName),
    NoHealthyMember,
    VoterUnhealthy {
        node: NodeName,
    },
    RetryLater {
        node: NodeName,
        remaining_ms: u64,
        last_error: String,
    },
    BalancerNotReady,

    EndpointRotationInProgress,
    TooFewControlPlanes {
        present: usize,
        needed: usize,
    },
    BalancerOutdated(NodeName),
    LocalProxyNotReady(NodeName),
    StateUnknown(NodeName),
    ObjectsUnknown,
    OneAtATime(NodeName),
    Unreachable(NodeName),
    /// The node is disconnected, but not for long enough to count as unreachable.
    Reconnecting(NodeName),
    OldEndpointInUse {
        address: String,
        by: Vec<String>,
    },
    Soaking {
        remaining_ms: u64,
    },
    /// Removing the voter would lose the quorum.
    WouldLoseQuorum {
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    LastVoter,
    /// Members still follow a leader that is down.
    LeaderGone,
    NodeLost(NodeName),
    ConnectionsDraining {
        node: NodeName,
        remaining_ms: u64,
    },
    ReplacementPending(NodeName),
    RemovalInProgress(NodeName),
    /// This signal of a silent node cannot be observed.
    SignalUnknown {
        node: NodeName,
        signal: Signal,
    },
    /// This signal shows that a silent node is alive.
    SignalAlive {
        node: NodeName,
        signal: Signal,
    },
    /// The node is connected, but has not confirmed that it will fence itself.
    FencingNotArmed(NodeName),
    /// The node is silent, and its pods may still run.
    NotFenced(NodeName),
    NotDeadYet {
        node: NodeName,
        remaining_ms: u64,
    },
    TooManySilent {
        silent: usize,
        nodes: usize,
    },
    TooFewHealthy {
        role: Role,
        healthy: usize,
        needed: usize,
    },
    /// The storage check does not allow the node to be taken down.
    StorageUnhealthy {
        node: NodeName,
        detail: String,
    },
    StorageUnanswered {
        node: NodeName,
        detail: String,
    },
    StorageCheckPending(NodeName),
    /// This variant and the next two block a drill.
    DownCostsQuorum {
        node: NodeName,
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    /// The cluster's endpoint is this node's address.
    NodeIsEndpoint(NodeName),
    LastBalancer(NodeName),
    LastControlPlane(NodeName),
    /// The node was unreachable when the cluster was stopped.
    StoppedOnReturn(NodeName),
    NodeNotReady(NodeName),
    Rebooting(NodeName),
    AgentRestarting(NodeName),
    /// Its API server does not use the current members of the external etcd yet.
    EtcdServersOutdated(NodeName),
    /// No control plane that has the Kubernetes CAs can be reached.
    NoCaSource,
    /// The first control plane starts once the external etcd has all its members.
    EtcdForming,
    /// New nodes join once the control planes are updated.
    UpdateInProgress,
    StepRunning(NodeName),
    AgentTooOld {
        node: NodeName,
        version: String,
        skill: Capability,
    },
    /// A dead node has returned, and its old pods have not terminated yet.
    PodsTerminating {
        node: NodeName,
        pods: u32,
    },
}

/// A signal of whether a node is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Agent,
    /// Its lease, as control planes read it.
    Kubelet,
    /// Its etcd member, as the other members see it.
    Etcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    ControlPlane,
    Worker,
}
