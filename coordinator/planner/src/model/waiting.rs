//! Why nothing is done now. [`said`]: in words an operator can act on.

mod messages;

use super::node::{NodeName, Skill};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingOn {
    NotEnrolled(NodeName),
    Offline(NodeName),
    /// Away, and may have formed the cluster or joined it.
    MayHoldData(NodeName),
    /// Had formed the cluster by the time of the backup, and has lost it: others may have joined since.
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
    /// Nobody can connect to it before it has new ones.
    CertificatesEnded(NodeName),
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

    /// Joins wait while the endpoint moves.
    RotationInProgress,
    TooFewControlPlanes {
        present: usize,
        needed: usize,
    },
    BalancerOutdated(NodeName),
    StateUnknown(NodeName),
    ObjectsUnknown,
    OneAtATime(NodeName),
    Unreachable(NodeName),
    /// Silent for so short a time that it is not away yet.
    Reconnecting(NodeName),
    OldEndpointInUse {
        address: String,
        by: Vec<String>,
    },
    Soaking {
        remaining_ms: u64,
    },
    /// A removal of a voter.
    WouldLoseQuorum {
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    LastVoter,
    /// Members still follow a leader that is gone.
    LeaderGone,
    NodeLost(NodeName),
    ConnectionsDraining {
        node: NodeName,
        remaining_ms: u64,
    },
    ReplacementPending(NodeName),
    RemovalInProgress(NodeName),
    /// Whether a node that has fallen silent is dead is not known, for want of this witness.
    SignalUnknown {
        node: NodeName,
        signal: Signal,
    },
    /// A witness says that it lives.
    SignalAlive {
        node: NodeName,
        signal: Signal,
    },
    /// It answers, and has not taken on the duty to stop its pods.
    FencingNotArmed(NodeName),
    /// It may run its pods although nobody sees it.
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
    /// Storage with a quorum of its own holds a node back.
    StorageUnhealthy {
        node: NodeName,
        detail: String,
    },
    StorageUnanswered {
        node: NodeName,
        detail: String,
    },
    StorageCheckPending(NodeName),
    /// Of a drill, like the next two.
    DownCostsQuorum {
        node: NodeName,
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    /// Its own address is the cluster's endpoint.
    EndpointIs(NodeName),
    LastBalancer(NodeName),
    /// Of a cluster that is stopped.
    StoppedOnReturn(NodeName),
    NodeNotReady(NodeName),
    /// An order is at work there.
    StepRunning(NodeName),
    /// Its agent is older than the coordinator.
    AgentTooOld {
        node: NodeName,
        version: String,
        skill: Skill,
    },
    /// Back, and not rid of what it had run.
    PodsTerminating {
        node: NodeName,
        pods: u32,
    },
}

/// Who tells whether a node lives.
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
