//! The observed state of a cluster. An unknown value never satisfies a rule.

mod failure;
mod silence;

pub use failure::StepFailure;
pub use silence::*;

use super::step::StoragePurpose;
use super::{
    Digest, EtcdFacts, Formation, IndexedVec, Keyed, Member, MemberList, MembershipChange,
    NodeName, Observed, PendingPatch, ServiceFacts, StepKind, Time, VolumeFacts, WaitReason,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Facts {
    pub nodes: BTreeMap<NodeName, NodeFacts>,
    pub etcd: EtcdFacts,
    /// The node that was ordered to create the CAs. No other node may ever bootstrap this cluster.
    pub bootstrap_node: Option<NodeName>,
    /// The change that holds the membership lock.
    pub membership_lock: Option<MembershipChange>,
    /// Nodes that may hold stale state of this cluster. If they do, they are reset before any other step.
    pub dirty: BTreeSet<NodeName>,
    /// The dirty nodes of which a recovery has outdated only the etcd data.
    pub survivors: BTreeSet<NodeName>,
    /// The nodes of an adopted cluster whose agents have yet to record that. They are in service, whatever their markers say.
    pub unadopted: BTreeSet<NodeName>,
    pub running: IndexedVec<RunningStep>,
    pub failures: IndexedVec<StepFailure>,
    /// The cluster's API objects, as a control plane last read them.
    pub objects: Observed<ObjectFacts>,
    /// Nodes that missed a rotation. Load balancers do not forward to them until they have caught up. This is persisted.
    pub missed_endpoint_rotation: BTreeSet<NodeName>,
    /// Whether an apply is running. It ends only once the endpoint has been probed and DNS is spread.
    pub verify_balancer: bool,
    /// Nodes from which a probe of the endpoint, or of the rotation's target, has reached this cluster.
    pub probed: BTreeSet<NodeName>,
    /// Whether a control plane's probe could not see the backends, because the load balancer treats their connections differently.
    pub probe_was_blind: bool,
    /// Since when no client has used the old endpoint. `None` while one does.
    pub old_endpoint_unused_since: Option<Time>,
    /// The clients that use the old endpoint.
    pub old_endpoint_clients: Vec<String>,
    /// Nodes whose kube-proxy uses the old endpoint whatever its pod says, because it restarted while its ConfigMap held that address.
    pub stale_proxies: BTreeSet<NodeName>,
    pub formation: Formation,
    /// Control planes that may hold a cluster that the restored coordinator does not know of. They block a bootstrap.
    pub may_hold_data: BTreeSet<NodeName>,
    /// Since when each control plane that no load balancer lists has been out of all of them.
    pub out_of_balancers_since: BTreeMap<NodeName, Time>,
    pub out_of_service: BTreeMap<NodeName, OutOfService>,
    /// The latest result of the storage check. It is not persisted, so the check is repeated after a restart.
    pub storage: Option<StorageCheck>,
    /// The control plane that has found something left to do in Ceph.
    pub untidy_ceph: Option<NodeName>,
    /// Nodes that have accepted the current fencing settings, and so stop their own pods when isolated.
    pub fencing_armed: BTreeSet<NodeName>,
    /// The orphaned Node objects in the latest list. It is empty while no control plane lists them.
    pub orphaned_nodes: BTreeMap<NodeName, OrphanedNode>,
    /// `kubernetes.config` has changed since kubeadm's ConfigMaps were written.
    pub config_changed: bool,
    /// Unknown also if the cluster has no CoreDNS Deployment.
    pub dns: Observed<DnsFacts>,
    pub coordinators: CoordinatorQuorum,
    /// The nodes that a control plane lists as unschedulable.
    pub cordoned: BTreeSet<NodeName>,
    pub volumes: VolumeFacts,
    pub services: Observed<ServiceFacts>,
}

/// The coordinators' machines, which need not be in the cluster. There is none if a single coordinator's machine is not enrolled.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CoordinatorQuorum {
    pub machines: BTreeSet<NodeName>,
    /// The machines whose coordinator can lead, and whose etcd member is healthy.
    pub up: BTreeSet<NodeName>,
    /// The voters of their own etcd. Without one it is 0, and any coordinator is enough.
    pub voters: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DnsFacts {
    /// The nodes that run a ready DNS pod.
    pub nodes: BTreeSet<NodeName>,
    /// DNS has its placement rules and its disruption budget, and no pod shares a node or a zone without need.
    pub spread: bool,
    /// quorate has placed DNS in this cluster before.
    pub managed: bool,
}

/// A Node object that belongs to no node of the cluster file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OrphanedNode {
    pub ready: bool,
    /// A kubelet has written its status at least once.
    pub reported: bool,
    /// When it was first observed in the list.
    pub seen_since: Time,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeFacts {
    pub enrolled: bool,
    /// Its agent has a session and has reported recently.
    pub connected: bool,
    /// When it was last heard of; the coordinator's start, if that was before (see [`NodeFacts::is_silent`]).
    pub last_seen: Time,
    /// Its agent has reported since the coordinator started.
    pub seen_since_start: bool,
    pub markers: Observed<Markers>,
    /// Fatal preflight findings for the current desired state.
    pub preflight_fatal: Vec<String>,
    pub etcd_running: Observed<bool>,
    /// Since when its agent has seen no etcd. `None` while etcd runs or receives its data, or while that is unknown.
    pub etcd_down_since: Option<Time>,
    pub api_ready: Observed<bool>,
    pub node_ready: Observed<bool>,
    pub kubelet_healthy: Observed<bool>,
    pub boot_id: Observed<String>,
    pub balancer: Observed<BalancerFacts>,
    /// `None` if the node has no node-local proxy.
    pub local_proxy: Observed<Option<BalancerFacts>>,
    pub endpoint: Observed<EndpointFacts>,
    /// When its oldest renewable certificate was issued. `None` if it has none.
    pub oldest_issue_unix: Observed<Option<i64>>,
    /// Whether a renewable certificate has expired.
    pub expired: Observed<bool>,
    pub liveness: Liveness,
    /// Its agent is connected and has another protocol. It counts as alive, and nothing else is known of the node.
    pub is_other_version: bool,
}

/// Independent signals of whether the node is alive.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Liveness {
    /// Since when its agent has been silent. `None` while it reports.
    pub silent_since: Observed<Option<Time>>,
    pub lease: Observed<Lease>,
    /// Since when no other etcd member has been connected to this node's member. `None` while one is.
    pub peer_disconnected_since: Observed<Option<Time>>,
    pub object: Observed<NodeObject>,
    /// For each witness with a recent report, since when the node has not called it.
    pub unheard_since: Vec<Time>,
    /// Whether the node says that pods which were deleted during its isolation may still run.
    pub has_old_pods: bool,
    /// The control planes list the Nodes, and none has this one. Its lease is deleted with it.
    pub has_no_object: bool,
}

/// The kubelet's lease. Its renewal time comes from the node's clock, and is only compared with earlier renewals.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Lease {
    pub renewed_us: i64,
    /// Since when it has not changed, by the coordinator's clock.
    pub unchanged_since: Time,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeObject {
    pub ready: bool,
    pub tainted: bool,
    /// Pods that are terminating.
    pub terminating: u32,
    /// Pods that the taint evicts and that have not been force-deleted yet.
    pub to_force_delete: u32,
    /// Whether the node had volumes attached when it was tainted, and has not booted since.
    pub needs_reboot: bool,
    /// Whether the node's fencing service has been stopped, whatever its agent has last confirmed.
    pub fencing_stopped: bool,
}

/// The record of an out-of-service node. It is persisted from before the taint is added until after it is removed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutOfService {
    pub since: Time,
    /// The renewal time of the kubelet's lease at that moment. A later renewal shows that the node has returned.
    pub lease_us: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EndpointFacts {
    /// The certificate that the control plane presents. `None` while it does not answer.
    pub serving: Option<ServingFacts>,
    pub references: Vec<EndpointReference>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServingFacts {
    pub names: BTreeSet<String>,
    pub fingerprint: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EndpointReference {
    pub location: String,
    pub value: String,
    /// Whether this reference should hold the cluster's endpoint.
    pub follows: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectFacts {
    pub kubeadm: String,
    pub names: BTreeSet<String>,
    pub info: String,
    pub info_signed: bool,
    /// The address in kube-proxy's configuration. It is empty if there is no kube-proxy.
    pub proxy: String,
    /// The address that each node's kube-proxy was started with.
    pub proxies: BTreeMap<NodeName, String>,
    /// Nodes whose kubelets have serving certificate requests that were not reviewed recently.
    pub serving_requests: BTreeSet<NodeName>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Markers {
    pub preflight: Digest,
    pub install: Digest,
    pub images: Digest,
    pub packages: Digest,
    pub files: Digest,
    /// The node holds some state of this cluster, possibly from an unfinished step.
    pub claimed: bool,
    /// The node belongs to no cluster, but was set up for one. It may hold the cluster file's passwords and files.
    pub provisioned: bool,
    /// The node has created this cluster's CAs. Another cluster's marker counts as absent here, and preflight reports it.
    pub ca: bool,
    pub bootstrapped: bool,
    pub prepared: bool,
    /// Whether the node has not finished joining, and was prepared with a `kubernetes.config` that has changed since.
    pub outdated: bool,
    /// Whether the node has passed the checks of the running update, and has downloaded what the update needs.
    pub update_prepared: bool,
    pub patch: PendingPatch,
    pub finished: bool,
    pub worker: bool,
    pub manifests: Digest,
    pub configured: BTreeMap<NodeName, Digest>,
    /// The cluster's services on the node were stopped, and are kept down.
    pub stopped: bool,
    /// The client URLs of the external etcd members that its API server uses. Empty while they change.
    pub etcd_servers: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerFacts {
    pub running: bool,
    /// The backends of the API frontend.
    pub members: BTreeSet<NodeName>,
    pub up: BTreeSet<NodeName>,
    /// Whether the rest of the configuration is as desired, apart from the frontends of Services.
    pub current: bool,
    /// The frontends of Services are not as desired.
    pub stale_services: bool,
    /// Whether the load balancer was configured to publish Services.
    pub publishes: bool,
    /// The ports on which other programs listen.
    pub host_ports: BTreeSet<u16>,
    /// The machine's own addresses in the pod network. `None` if they are unknown.
    pub pod_network: Option<BTreeSet<String>>,
    /// Whether the load balancer no longer serves the API, and so has no backends.
    pub retired: bool,
    pub virtual_ip: VirtualIpState,
}

/// A load balancer's part in the virtual IP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VirtualIpState {
    /// keepalived does not run.
    #[default]
    Off,
    Standby,
    Holder,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RunningStep {
    /// The node that runs the step.
    pub on: NodeName,
    pub kind: StepKind,
    /// The node that the step acts on.
    pub subject: NodeName,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageVerdict {
    /// The node may be taken down.
    Approved,
    Refused(String),
    Unanswered(String),
}

/// The result of a storage check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageCheck {
    pub node: NodeName,
    pub purpose: StoragePurpose,
    pub at: Time,
    /// Since when the checks of this node have all passed, or all failed.
    pub since: Time,
    pub verdict: StorageVerdict,
}

/// The facts of a node that has never reported.
static UNKNOWN: LazyLock<NodeFacts> = LazyLock::new(NodeFacts::default);

impl Keyed for RunningStep {
    fn names(&self) -> impl Iterator<Item = &str> {
        [self.on.0.as_str(), self.subject.0.as_str()].into_iter()
    }
}

impl NodeFacts {
    /// Whether the node's markers are known and satisfy `predicate`.
    pub fn is_marked(&self, predicate: impl FnOnce(&Markers) -> bool) -> bool {
        self.markers.known().is_some_and(predicate)
    }

    /// Whether the agent is connected, but has no current report.
    pub fn is_unreported(&self) -> bool {
        self.connected && self.markers.known().is_none()
    }

    /// The node-local proxy, if the node is known to have one.
    pub fn proxy(&self) -> Option<&BalancerFacts> {
        self.local_proxy.known()?.as_ref()
    }

    /// The state of the virtual IP on this node, or `None` if that is unknown.
    pub fn virtual_ip(&self) -> Option<VirtualIpState> {
        Some(self.balancer.known()?.virtual_ip)
    }

    pub fn runs_keepalived(&self) -> bool {
        self.virtual_ip()
            .is_some_and(|state| state != VirtualIpState::Off)
    }
}

impl Facts {
    pub fn node(&self, name: &NodeName) -> &NodeFacts {
        self.nodes.get(name).unwrap_or(&UNKNOWN)
    }

    pub fn members(&self) -> &[Member] {
        self.member_list().unwrap_or_default()
    }

    /// The member list, or the reason why there is none.
    pub fn member_list(&self) -> Result<&[Member], WaitReason> {
        match &self.etcd.list {
            MemberList::Known(members) => Ok(members),
            MemberList::Unknown => Err(WaitReason::MemberListUnknown),
            MemberList::Conflict(detail) => Err(WaitReason::MemberListConflict(detail.clone())),
        }
    }

    pub fn voters(&self) -> usize {
        self.members().iter().filter(|it| !it.learner).count()
    }

    /// Whether a member has the alarm with which etcd takes no writes until it is defragmented.
    pub fn is_etcd_full(&self) -> bool {
        let healths = self.members().iter().filter_map(|it| it.health.known());
        healths.flat_map(|it| &it.alarms).any(|it| it == "NOSPACE")
    }

    pub fn voter_ids(&self) -> Vec<u64> {
        let voters = self.members().iter().filter(|it| !it.learner);
        voters.map(|it| it.id).collect()
    }

    pub fn member(&self, peer_url: &str) -> Option<&Member> {
        self.members().iter().find(|m| m.peer_url == peer_url)
    }

    pub fn is_running(&self, kind: StepKind, subject: &NodeName) -> bool {
        self.running
            .by_name(&subject.0)
            .any(|run| run.kind == kind && &run.subject == subject)
    }

    /// Whether a step of one of these kinds is running for the node.
    pub fn is_running_any(&self, kinds: &[StepKind], subject: &NodeName) -> bool {
        kinds.iter().any(|kind| self.is_running(*kind, subject))
    }

    /// A running step of this kind, for any node.
    pub fn running_step(&self, kind: StepKind) -> Option<&RunningStep> {
        self.running.iter().find(|run| run.kind == kind)
    }

    /// Whether the node is in service although no agent is enrolled on it, as in an adopted cluster. Nothing waits for such a node.
    pub fn runs_without_agent(&self, node: &NodeName) -> bool {
        self.unadopted.contains(node) && !self.node(node).enrolled
    }

    pub fn busy(&self, node: &NodeName) -> bool {
        self.running
            .by_name(&node.0)
            .any(|run| &run.on == node && run.kind.properties().occupies_node)
    }

    /// Whether the node is known to hold nothing of this cluster, and runs no step that could leave something. Anything else on it is
    /// not ours to reset.
    pub fn is_clean(&self, node: &NodeName) -> bool {
        self.node(node).is_marked(|it| !it.claimed) && !self.busy(node)
    }

    /// Whether a node that leaves the cluster needs no reset: it is clean, and was never set up to join either.
    pub fn is_untouched(&self, node: &NodeName) -> bool {
        self.is_clean(node) && self.node(node).is_marked(|it| !it.provisioned)
    }

    pub fn failure(&self, kind: StepKind, subject: &NodeName) -> Option<&StepFailure> {
        self.failures.by_name(&subject.0).find(|t| t.kind == kind)
    }

    /// Whether this step has failed and will not be retried.
    pub fn is_given_up(&self, kind: StepKind, subject: &NodeName) -> bool {
        self.failure(kind, subject)
            .is_some_and(StepFailure::is_exhausted)
    }

    /// The reason to wait, if this step has failed and is in backoff or will not be retried.
    pub fn backoff(&self, kind: StepKind, node: &NodeName, now: Time) -> Option<WaitReason> {
        let failure = self.failure(kind, node)?;
        let remaining_ms = failure.retry_at.since(now);
        (remaining_ms > 0 || failure.is_exhausted()).then(|| WaitReason::RetryLater {
            node: node.clone(),
            step: kind.properties().description,
            remaining_ms,
            last_error: failure.last_error.clone(),
        })
    }

    /// Whether this step is neither running nor in backoff.
    pub fn may_try(&self, kind: StepKind, subject: &NodeName, now: Time) -> bool {
        !self.is_running(kind, subject) && self.backoff(kind, subject, now).is_none()
    }

    /// The subject of each step that will not be retried.
    pub fn failed_nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.failures
            .iter()
            .filter(|it| it.is_exhausted())
            .map(|it| &it.subject)
    }

    /// A step of this node that will not be retried.
    pub fn failed(&self, subject: &NodeName) -> Option<&StepFailure> {
        self.failures.by_name(&subject.0).find(|t| t.is_exhausted())
    }
}
