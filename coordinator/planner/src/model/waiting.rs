//! The reasons why the planner waits, with their messages.

mod messages;

use super::node::NodeName;
use messages::{in_use, retry, seconds};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WaitReason {
    #[error("{0} is not enrolled")]
    NotEnrolled(NodeName),
    #[error("{0}'s agent is not connected")]
    Offline(NodeName),
    /// The node is unreachable, and may have bootstrapped or joined the cluster.
    #[error(
        "{0} is unreachable and may hold the cluster's data, so the cluster is not bootstrapped again; if it will not come back: quorate cluster forget NAME --reset, then apply a file without it"
    )]
    MayHoldData(NodeName),
    /// The node bootstrapped before the coordinator's backup and has lost its data. Others may have joined since.
    #[error(
        "{0} has lost the cluster's data, and other nodes may have joined since the coordinator's backup, so the cluster is not bootstrapped again; apply the newest cluster file, or, if no node holds the data: quorate cluster forget NAME --reset, then apply again"
    )]
    BootstrapDataLost(NodeName),
    #[error("no etcd member returns a linearizable member list")]
    MemberListUnknown,
    #[error("etcd members disagree: {0}")]
    MemberListConflict(String),
    #[error("etcd member {peer_url} has not started")]
    MemberNotStarted { peer_url: String },
    #[error("a learner is present: {peer_url}")]
    LearnerPresent { peer_url: String },
    #[error("health of etcd member {name} is unknown")]
    MemberHealthUnknown { name: String },
    #[error("etcd member {name} is not serving")]
    MemberNotServing { name: String },
    #[error("etcd member {name} sees no leader")]
    NoLeader { name: String },
    #[error("etcd members see different leaders")]
    LeadersDisagree,
    #[error("etcd members are in different terms")]
    TermsDisagree,
    #[error("etcd raised an alarm: {kind} on {name}")]
    Alarm { kind: String, name: String },
    #[error("etcd member {name} lags {entries} entries")]
    Lagging { name: String, entries: u64 },
    #[error("the database of {name} is near its quota ({bytes} of {quota} bytes)")]
    DatabaseNearQuota {
        name: String,
        bytes: u64,
        quota: u64,
    },
    #[error("etcd must stay stable for another {:.1} s", seconds(*.remaining_ms))]
    NotStableYet { remaining_ms: u64 },
    #[error(
        "{voters} voters need {needed} healthy ones even if the new member fails, and there are {healthy}"
    )]
    AddingRisksQuorum {
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    #[error("{peer_url} is already a voter")]
    AlreadyVoter { peer_url: String },
    #[error("{0} is not prepared yet")]
    NotPrepared(NodeName),
    #[error("kube-apiserver on {0} is not ready")]
    ApiNotReady(NodeName),
    #[error(
        "the certificates of {0} have expired, so clients cannot connect to it: quorate certificates renew"
    )]
    CertificatesExpired(NodeName),
    #[error("no healthy etcd member has a connected agent")]
    NoHealthyMember,
    #[error("no control plane with a connected agent is ready")]
    NoReadyControlPlane,
    #[error("the new etcd member {node} has not reported that it is healthy")]
    VoterUnhealthy { node: NodeName },
    #[error("{node}: {step} {} after: {last_error}", retry(*.remaining_ms))]
    RetryLater {
        node: NodeName,
        step: &'static str,
        remaining_ms: u64,
        last_error: String,
    },
    #[error("no load balancer forwards to a ready control plane")]
    BalancerNotReady,

    #[error("joins wait until the endpoint rotation has finished")]
    EndpointRotationInProgress,
    #[error("{present} control planes are reachable, and the rotation needs {needed}")]
    TooFewControlPlanes { present: usize, needed: usize },
    #[error("the load balancer on {0} does not have the desired configuration yet")]
    BalancerOutdated(NodeName),
    #[error("the node-local proxy on {0} is not ready")]
    LocalProxyNotReady(NodeName),
    #[error("the state of {0} is unknown")]
    StateUnknown(NodeName),
    #[error("no API server has reported the objects that refer to the endpoint")]
    ObjectsUnknown,
    #[error("{0} is being updated, and control planes are updated one at a time")]
    OneAtATime(NodeName),
    #[error(
        "{0} cannot be reached and is updated when it returns; to go on without it: quorate endpoint drop --without-absent"
    )]
    Unreachable(NodeName),
    /// The node is disconnected, but not for long enough to count as unreachable.
    #[error("{0} has not reported recently; waiting until it reconnects or counts as unreachable")]
    Reconnecting(NodeName),
    #[error("{}", in_use(.address, .by))]
    OldEndpointInUse { address: String, by: Vec<String> },
    #[error("the old address must stay unused for another {:.0} s", seconds(*.remaining_ms))]
    Soaking { remaining_ms: u64 },
    /// Removing the voter would lose the quorum.
    #[error(
        "the remaining {voters} voters would need {needed} healthy ones, and there are {healthy}"
    )]
    WouldLoseQuorum {
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    #[error("the member is the last voter, and removing it would destroy the cluster's data")]
    LastVoter,
    /// Members still follow a leader that is down.
    #[error("the other members have not elected a new leader yet")]
    LeaderGone,
    #[error("{0} cannot be reached; if it will not come back: quorate node remove {0} --dead")]
    NodeLost(NodeName),
    #[error("connections through the load balancers to {node} are draining for another {:.0} s", seconds(*.remaining_ms))]
    ConnectionsDraining { node: NodeName, remaining_ms: u64 },
    #[error("waiting for its replacement {0}")]
    ReplacementPending(NodeName),
    #[error("joins wait until the removal of {0} has finished")]
    RemovalInProgress(NodeName),
    /// This signal of a silent node cannot be observed.
    #[error("{node} is silent, and it is unknown whether it is dead: {}", .signal.unknown())]
    SignalUnknown { node: NodeName, signal: Signal },
    /// This signal shows that a silent node is alive.
    #[error("{node}'s agent is silent, but the node is not dead: {}", .signal.alive())]
    SignalAlive { node: NodeName, signal: Signal },
    /// The node is connected, but has not confirmed that it will fence itself.
    #[error("{0} has not yet confirmed that it fences itself when it is isolated")]
    FencingNotArmed(NodeName),
    /// The node is silent, and its pods may still run.
    #[error(
        "{0} is silent and has not confirmed that it fences itself (deadNodes.policy), so its pods are not moved; once you are sure that it is powered off: quorate node remove {0} --dead"
    )]
    NotFenced(NodeName),
    #[error("{node} counts as dead in {:.0} s unless it shows a sign of life", seconds(*.remaining_ms).ceil())]
    NotDeadYet { node: NodeName, remaining_ms: u64 },
    #[error(
        "{silent} of {nodes} nodes are silent, which is not a minority, so the dead node policy is paused"
    )]
    TooManySilent { silent: usize, nodes: usize },
    #[error("the dead node policy is paused: {healthy} healthy {}, {needed} are needed", .role.word())]
    TooFewHealthy {
        role: Role,
        healthy: usize,
        needed: usize,
    },
    /// The storage check does not allow the node to be taken down.
    #[error("the storage check refuses to take {node} down: {detail}")]
    StorageUnhealthy { node: NodeName, detail: String },
    #[error("the storage check for {node} gave no answer: {detail}")]
    StorageUnanswered { node: NodeName, detail: String },
    #[error("waiting for the storage check for {0}")]
    StorageCheckPending(NodeName),
    /// This variant and the next two block a drill.
    #[error(
        "without {node}, {healthy} of {voters} voters would be healthy, and the quorum is {needed}"
    )]
    DownCostsQuorum {
        node: NodeName,
        voters: usize,
        healthy: usize,
        needed: usize,
    },
    #[error(
        "without {node}, the coordinators would lose their quorum: {healthy} would be healthy, and they need {needed}"
    )]
    CoordinatorsLoseQuorum {
        node: NodeName,
        healthy: usize,
        needed: usize,
    },
    #[error("{0} has the only coordinator")]
    LastCoordinator(NodeName),
    #[error("{0} is the only worker that can take pods")]
    LastWorker(NodeName),
    #[error("{0} is down or not ready, so no other node is taken down unattended")]
    NodeDown(NodeName),
    /// The cluster's endpoint is this node's address.
    #[error("the cluster's endpoint is {0}'s own address, so clients cannot fail over")]
    NodeIsEndpoint(NodeName),
    #[error("{0} is the only load balancer that forwards to a control plane")]
    LastBalancer(NodeName),
    #[error("{0} is the only control plane")]
    LastControlPlane(NodeName),
    /// The node was unreachable when the cluster was stopped.
    #[error("{0} cannot be reached and is stopped when it reconnects")]
    StoppedOnReturn(NodeName),
    #[error("the Node {0} is not Ready")]
    NodeNotReady(NodeName),
    #[error("{0} was told to reboot, and no current report shows that it is back")]
    Rebooting(NodeName),
    #[error("the agent on {0} has another version than the coordinator")]
    OtherVersion(NodeName),
    /// Its API server does not use the current members of the external etcd yet.
    #[error("the API server on {0} does not use the current etcd members yet")]
    EtcdServersOutdated(NodeName),
    /// No control plane that has the Kubernetes CAs can be reached.
    #[error("no control plane that has the Kubernetes CAs can be reached")]
    NoCaSource,
    /// The first control plane starts once the external etcd has all its members.
    #[error("the etcd nodes are still joining")]
    EtcdForming,
    /// New nodes join once the control planes are updated.
    #[error("the control planes are updated first")]
    UpdateInProgress,
    #[error("joins wait until the keys are rotated")]
    KeyRotationInProgress,
    #[error("the pods that were not restarted get another {:.0} s to read their new tokens", seconds(*.remaining_ms))]
    TokensSpreading { remaining_ms: u64 },
    #[error("{0} has not finished its current step")]
    StepRunning(NodeName),
    /// A dead node has returned, and its old pods have not terminated yet.
    #[error("{node} has returned, and {pods} of its old pods are still terminating")]
    PodsTerminating { node: NodeName, pods: u32 },
    #[error("{0} has returned, and has not yet confirmed that its old pods have stopped")]
    OldPodsMayRun(NodeName),
    #[error(
        "{0} has returned, but takes no pods before a reboot, because its volumes were detached while they were mounted: quorate node reboot {0}"
    )]
    RebootFirst(NodeName),
    #[error("no control plane has listed the volume claims yet")]
    ClaimsUnknown,
    #[error(
        "{node} has the only copy of {}; to give that up, run the command again with --lose-volume {}",
        .claims.join(", "), .claims.join(",")
    )]
    OnlyCopies { node: NodeName, claims: Vec<String> },
    #[error(
        "{node} has no room for {mebibytes} MiB of volumes, because a fifth of its disk must stay free"
    )]
    NoRoomForVolumes { node: NodeName, mebibytes: u64 },
    #[error("{node} does not have the new data of {claim}")]
    DirectoryAbsent { node: NodeName, claim: String },
}

impl WaitReason {
    /// Whether a node may not go down because a quorum needs it.
    pub fn is_quorum_loss(&self) -> bool {
        matches!(
            self,
            WaitReason::DownCostsQuorum { .. } | WaitReason::CoordinatorsLoseQuorum { .. }
        )
    }
}

/// A signal of whether a node is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Agent,
    /// The kubelet's lease, as control planes read it.
    Kubelet,
    /// The node's etcd member, as the other members see it.
    Etcd,
    /// The node's calls to the control planes, if fencing is on.
    Witnesses,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    ControlPlane,
    Worker,
}
