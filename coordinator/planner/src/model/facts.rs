//! What is known, from observation. Unknown is a value, and no rule takes it for good.

mod failure;
mod silence;

pub use failure::Trouble;
pub use silence::*;

use super::{
    Change, Digest, EtcdFacts, Has, Member, MemberList, Named, NodeName, Observed, Skill, StepKind,
    Time, WaitingOn,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Facts {
    pub nodes: BTreeMap<NodeName, NodeFacts>,
    pub etcd: EtcdFacts,
    /// Where the authorities were made, once that was ordered: no other node may ever form this cluster.
    pub founder: Option<NodeName>,
    /// The one membership change that holds the slot.
    pub change: Option<Change>,
    /// Nodes that may hold something of this cluster that is of no use any more: reset before anything else happens there, if they do.
    pub dirty: BTreeSet<NodeName>,
    /// Those of them that have a Node object.
    pub dirty_objects: BTreeSet<NodeName>,
    pub running: Named<Running>,
    pub troubles: Named<Trouble>,
    /// What the cluster's own objects hold, as a member read them last.
    pub objects: Observed<ObjectFacts>,
    /// Nodes that were away when the endpoint moved: nobody is led to them until they have caught up. Kept durably.
    pub behind: BTreeSet<NodeName>,
    /// Whether a load balancer of somebody else's is to be proven before the operation ends.
    pub verify: bool,
    /// Nodes from which the endpoint, or the rotation's target, was proven to lead to this cluster.
    pub proven: BTreeSet<NodeName>,
    /// Since when nobody has been seen dialing the address that goes; none while somebody does.
    pub quiet_since: Option<Time>,
    /// Who dials it.
    pub dialers: Vec<String>,
    /// Nodes whose kube-proxy does, although its pod may say otherwise: it has started by itself while the objects held that address.
    pub stray_proxies: BTreeSet<NodeName>,
    /// The cluster has members besides its founder's first one, or had: nobody may form it or make its authorities again.
    pub formed: bool,
    /// Members that may hold a cluster of which a restored coordinator does not know: nobody forms one beside them.
    pub may_hold: BTreeSet<NodeName>,
    /// Since when no load balancer has had the node that leaves; none while one has it, or that is not known.
    pub out_since: Option<Time>,
    pub out_of_service: BTreeMap<NodeName, OutOfService>,
    /// What storage said last of a node that is to go. In memory: after a restart it is asked again.
    pub storage: Option<Answer>,
    /// Nodes that stop their own pods, on the terms in force, when nobody can see them.
    pub armed: BTreeSet<NodeName>,
    /// Node objects of no node of the file, as the newest list has them; none while nobody lists them.
    pub strangers: BTreeMap<NodeName, Stranger>,
    /// `kubernetes.config` has changed since kubeadm's ConfigMaps were written.
    pub config_changed: bool,
}

/// A Node object that is none of ours.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stranger {
    pub ready: bool,
    /// A kubelet has written its status at least once.
    pub reported: bool,
    /// Since when it has been in the list, as far as was observed.
    pub seen_since: Time,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeFacts {
    pub enrolled: bool,
    /// Has a live session that was heard of lately.
    pub connected: bool,
    /// When it was last heard of; the coordinator's start, if that was before (see [`NodeFacts::is_silent`]).
    pub heard: Time,
    /// Has been heard of since then.
    pub met: bool,
    pub marks: Observed<Marks>,
    /// Fatal findings of the preflight for the present wish.
    pub preflight_fatal: Vec<String>,
    pub etcd_running: Observed<bool>,
    /// Since when its agent has seen no etcd there; none while one runs or receives its data, or while that is unknown.
    pub etcd_down_since: Option<Time>,
    pub api_ready: Observed<bool>,
    pub node_ready: Observed<bool>,
    pub balancer: Observed<BalancerFacts>,
    pub endpoint: Observed<EndpointFacts>,
    /// When the oldest of its certificates that can be renewed was issued; none if it has none.
    pub oldest_issue_unix: Observed<Option<i64>>,
    /// One of these has ended.
    pub ended: Observed<bool>,
    pub life: Life,
    /// What its agent is too old to know; what it says of its version.
    pub lacks: BTreeSet<Skill>,
    pub agent_version: String,
}

/// Whether the node lives, as three witnesses tell that do not depend on each other.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Life {
    /// Since when its agent has been silent; none while it is heard.
    pub silent_since: Observed<Option<Time>>,
    pub lease: Observed<Lease>,
    /// Since when no other etcd member has had a connection to its own; none while one has.
    pub peer_away_since: Observed<Option<Time>>,
    pub object: Observed<NodeObject>,
}

/// Of its kubelet. Its time is by the node's own clock, and only compared with itself.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Lease {
    pub renewed_us: i64,
    /// Since when it has been seen not to change, by the coordinator's clock.
    pub unchanged_since: Time,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NodeObject {
    pub ready: bool,
    pub tainted: bool,
    /// Pods that are to go and are still there.
    pub terminating: u32,
    /// Pods that the taint sends away and that nobody has ended by force yet.
    pub to_free: u32,
}

/// A node that was declared out of service. Kept durably from before the taint is set until it is off again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutOfService {
    pub since: Time,
    /// Its kubelet's lease at that time: a later one shows that it is back.
    pub lease_us: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EndpointFacts {
    /// What the member presents in a handshake; none while it does not answer.
    pub serving: Option<ServingFacts>,
    pub carriers: Vec<CarrierFacts>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServingFacts {
    pub names: BTreeSet<String>,
    pub fingerprint: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CarrierFacts {
    pub place: String,
    pub value: String,
    /// Whether it is to hold the cluster's endpoint.
    pub follows: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectFacts {
    pub kubeadm: String,
    pub names: BTreeSet<String>,
    pub info: String,
    pub info_signed: bool,
    /// Empty: there is no kube-proxy.
    pub proxy: String,
    /// The address that each node's kube-proxy was started for.
    pub proxies: BTreeMap<NodeName, String>,
    /// Nodes whose kubelets ask for serving certificates and were not looked at lately.
    pub serving_requests: BTreeSet<NodeName>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marks {
    pub preflight: Digest,
    pub install: Digest,
    pub images: Digest,
    /// Something of this cluster is there, or has begun to be.
    pub claimed: bool,
    /// For this cluster; a mark of another cluster counts as absent here and is preflight's business.
    pub authority: bool,
    pub founded: bool,
    pub prepared: bool,
    /// It has not finished joining, and was prepared with a `kubernetes.config` that has changed since.
    pub outdated: bool,
    pub finished: bool,
    pub worker: bool,
    pub manifests: Digest,
    pub configured: BTreeMap<NodeName, Digest>,
    /// What it runs of this cluster was stopped in order, and is kept down.
    pub stopped: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BalancerFacts {
    pub running: bool,
    /// Members in the API front end.
    pub members: BTreeSet<NodeName>,
    pub up: BTreeSet<NodeName>,
    /// Whether the rest of the configuration is as wished.
    pub current: bool,
    /// It is to serve the API no more, so that it has no members.
    pub retired: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Running {
    /// Where it runs.
    pub on: NodeName,
    pub kind: StepKind,
    /// Whom it is about.
    pub subject: NodeName,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The node may go.
    Yes,
    No(String),
    Unanswered(String),
}

/// What it said last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub node: NodeName,
    pub at: Time,
    pub verdict: Verdict,
}

/// Of a node that nothing was heard of.
static UNKNOWN: LazyLock<NodeFacts> = LazyLock::new(NodeFacts::default);

impl Has for Running {
    fn names(&self) -> impl Iterator<Item = &str> {
        [self.on.0.as_str(), self.subject.0.as_str()].into_iter()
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
    pub fn member_list(&self) -> Result<&[Member], WaitingOn> {
        match &self.etcd.list {
            MemberList::Known(members) => Ok(members),
            MemberList::Unknown => Err(WaitingOn::MemberListUnknown),
            MemberList::Conflict(detail) => Err(WaitingOn::MemberListConflict(detail.clone())),
        }
    }

    pub fn voters(&self) -> usize {
        self.members().iter().filter(|it| !it.learner).count()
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
            .of(&subject.0)
            .any(|run| run.kind == kind && &run.subject == subject)
    }

    /// Why this node's agent is not asked for that.
    pub fn too_old(&self, node: &NodeName, skill: Skill) -> Option<WaitingOn> {
        let known = self.node(node);
        known
            .lacks
            .contains(&skill)
            .then(|| WaitingOn::AgentTooOld {
                node: node.clone(),
                version: known.agent_version.clone(),
                skill,
            })
    }

    pub fn busy(&self, node: &NodeName) -> bool {
        self.running
            .of(&node.0)
            .any(|run| &run.on == node && run.kind.properties().occupies_node)
    }

    /// Known to hold nothing of this cluster, with nothing under way that may leave something yet. What else is there is somebody's.
    pub fn is_clean(&self, node: &NodeName) -> bool {
        let marks = self.node(node).marks.known();
        marks.is_some_and(|it| !it.claimed) && !self.busy(node)
    }

    pub fn trouble(&self, kind: StepKind, subject: &NodeName) -> Option<&Trouble> {
        self.troubles.of(&subject.0).find(|t| t.kind == kind)
    }

    /// Whether this step has failed and will not be retried.
    pub fn is_given_up(&self, kind: StepKind, subject: &NodeName) -> bool {
        self.trouble(kind, subject).is_some_and(Trouble::given_up)
    }

    /// The reason to wait, if this step has failed and is in backoff or will not be retried.
    pub fn backoff(&self, kind: StepKind, node: &NodeName, now: Time) -> Option<WaitingOn> {
        let failure = self.trouble(kind, node)?;
        let remaining_ms = failure.retry_at.since(now);
        (remaining_ms > 0 || failure.given_up()).then(|| WaitingOn::RetryLater {
            node: node.clone(),
            remaining_ms,
            last_error: failure.last_error.clone(),
        })
    }

    /// The subject of each step that will not be retried.
    pub fn failed_nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.troubles
            .iter()
            .filter(|it| it.given_up())
            .map(|it| &it.subject)
    }

    /// A step of this node that will not be retried.
    pub fn failed(&self, subject: &NodeName) -> Option<&Trouble> {
        self.troubles.of(&subject.0).find(|t| t.given_up())
    }
}
