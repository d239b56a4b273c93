//! From agents' reports and durable records to the planner's facts. The only place where wire types meet planner types inwards.

use super::agents::AgentState;
use super::pace;
use super::records::{ClusterRecord, FindingsRecord};
use super::tracker::Tracker;
use quorate_planner::facts::*;
use quorate_planner::intent::{Digest, Intent, NodeName};
use quorate_planner::safety;
use quorate_planner::time::Time;
use quorate_proto::v1::{EtcdView, NodeReport};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// While work is under way agents report twice a second: silence of six seconds means that something is wrong.
pub const FRESH_AT_WORK_MS: u64 = 6_000;
/// At rest reports come every 15 s: three of them may be missed.
pub const FRESH_AT_REST_MS: u64 = 45_000;

/// An agent abandons an observation that takes longer than this.
const OLDEST_OBSERVATION_MS: u64 = 30_000;

/// All that facts are made of.
pub struct Sources<'a> {
    pub record: &'a ClusterRecord,
    pub intent: &'a Intent,
    pub agents: &'a BTreeMap<String, AgentState>,
    pub change: Option<Change>,
    pub troubles: &'a [Trouble],
    pub running: Vec<Running>,
    pub findings: &'a BTreeMap<String, Arc<FindingsRecord>>,
    pub fresh_ms: u64,
    /// The same, of nodes that are workers only: these report less often when there are many.
    pub workers_fresh_ms: u64,
    /// When the last order of each node ended, and the last membership order of all: what was reported before tells of a
    /// world that is gone.
    pub ended: &'a BTreeMap<String, Ended>,
    pub membership_ended_ms: u64,
    /// Likewise for the cluster's own objects.
    pub objects_ended_ms: u64,
    /// When requests for serving certificates were last looked at: what was left then stays for a person.
    pub approved_ms: u64,
    /// Nodes from which the rotation's target was proven, in this run.
    pub proven: &'a BTreeSet<NodeName>,
    /// Nodes whose kube-proxy was started anew by an order, in this operation.
    pub proxies: &'a BTreeSet<NodeName>,
    /// Whether the operation under way is to prove a foreign load balancer.
    pub verify: bool,
    /// Since when this coordinator has listened.
    pub started_ms: u64,
    /// What storage said last.
    pub storage: Option<quorate_planner::storage::Answer>,
    pub now: Time,
}

/// The end of an order, as its node's reports are judged by it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ended {
    pub at_ms: u64,
    /// The first report of the session that was begun after it: one that was on its way then still shows what was before. 0: unknown.
    pub report: u64,
}

impl Ended {
    fn is_before(self, agent: &AgentState) -> bool {
        let report = agent.report.as_deref();
        // A quick agent's report comes in the result's own millisecond, which `at_ms` is past: its number tells then.
        let from_ms = self.at_ms.saturating_sub(u64::from(self.report > 0));
        agent.reported_ms >= from_ms && report.is_some_and(|it| it.sequence >= self.report)
    }
}

/// A learner that etcd has confirmed adding.
#[derive(Clone, Debug)]
pub struct Added {
    pub member: u64,
    /// The node that made the call, and the end of its order.
    pub via: String,
    pub ended: Ended,
}

impl Added {
    /// Discards the views whose member list is older than the add. The time a report arrives does not show that: an agent may have read
    /// the list before the add, or from a follower that had not applied it yet. Such a list would end the join, and the learner would
    /// then be dropped as a leftover.
    fn discard_older(&self, sources: &Sources<'_>, views: &mut Vec<(&str, &EtcdView)>) {
        let lacks = |view: &EtcdView| {
            !view.members.is_empty() && view.members.iter().all(|it| it.id != self.member)
        };
        // The member that made the call has applied the add. If a later report of its agent lacks the learner, it has been removed.
        let agent = sources.agents.get(&self.via);
        let later = self.ended.report > 0 && agent.is_some_and(|it| self.ended.is_before(it));
        let removed = later
            && views
                .iter()
                .any(|(node, it)| *node == self.via && lacks(it));
        if !removed && sources.now.since(Time(self.ended.at_ms)) <= OLDEST_OBSERVATION_MS {
            views.retain(|(_, view)| !lacks(view));
        }
    }
}

pub fn facts(sources: &Sources<'_>, tracker: &mut Tracker) -> Facts {
    let mut nodes = BTreeMap::new();
    let mut views: Vec<(&str, &EtcdView)> = Vec::new();
    for node in &sources.intent.nodes {
        let agent = sources.agents.get(&node.name.0);
        if let Some(view) = agent.and_then(|agent| etcd_view(sources, agent)) {
            views.push((&node.name.0, view));
        }
        let mut known = node_facts(sources, &node.name, agent);
        let report = agent.and_then(|agent| fresh_report(sources, agent));
        let there = report.map(|it| is_there(it.etcd.as_ref()));
        let ended = sources.ended.get(&node.name.0).copied().unwrap_or_default();
        known.etcd_down_since =
            tracker.observe_etcd(&node.name, there.as_ref(), Time(ended.at_ms), sources.now);
        nodes.insert(node.name.clone(), known);
    }
    if let Some(added) = &tracker.added {
        added.discard_older(sources, &mut views);
    }
    tracker.keep_nodes(|name| nodes.contains_key(name));
    let dialers = super::endpoint::observe::dialers(sources);
    tracker.observe_dialers(&dialers, sources.now);
    let dialers = dialers.by;
    tracker.observe_pools(out_of_pools(sources, &nodes), sources.now);
    let follow = views.iter().filter(|(_, it)| it.running && it.leader != 0);
    tracker.observe_followers(follow.map(|(_, it)| it.member_id), sources.now);
    let list = tracker.observe(member_list(&views), sources.now);
    super::dead::observe(sources, &list, &mut nodes, &mut tracker.lives);
    Facts {
        nodes,
        etcd: EtcdFacts {
            list,
            stable_since: tracker.stable_since(),
            unknown_since: tracker.unknown_since(),
        },
        founder: sources.record.founder.clone().map(NodeName),
        change: sources.change.clone(),
        dirty: sources.record.dirty.iter().cloned().map(NodeName).collect(),
        running: sources.running.clone().into(),
        troubles: sources.troubles.to_vec().into(),
        objects: super::endpoint::observe::objects(sources),
        behind: sources
            .record
            .behind
            .iter()
            .cloned()
            .map(NodeName)
            .collect(),
        verify: sources.verify,
        proven: sources.proven.clone(),
        quiet_since: tracker.quiet_since(),
        dialers,
        stray_proxies: super::endpoint::observe::stray_proxies(sources),
        formed: sources.record.formed,
        may_hold: (sources.record.may_hold.iter().cloned())
            .map(NodeName)
            .collect(),
        out_since: tracker.out_since(),
        out_of_service: sources
            .record
            .out_of_service
            .iter()
            .map(|(name, out)| (NodeName(name.clone()), out.clone()))
            .collect(),
        storage: sources.storage.clone(),
        armed: super::isolation::armed(sources.record, sources.intent),
        dirty_objects: super::orphans::dirty_objects(sources),
        strangers: super::orphans::observe(sources, tracker),
        config_changed: (sources.record.uploaded_documents.as_ref())
            .is_some_and(|it| *it != sources.record.spec.cluster.kubeadm_documents),
    }
}

/// Whether no load balancer that is not away has the node that leaves; none if one has not told.
fn out_of_pools(sources: &Sources<'_>, nodes: &BTreeMap<NodeName, NodeFacts>) -> Option<bool> {
    let leaving = &sources.record.leaving.as_ref()?.node;
    let mut out = true;
    for balancer in sources.intent.nodes.iter().filter(|it| it.balancer) {
        let known = nodes.get(&balancer.name)?;
        if known.connected || known.is_awaited(sources.now) {
            out &= !known.balancer.known()?.members.contains(leaving);
        }
    }
    Some(out)
}

fn is_fresh(sources: &Sources<'_>, agent: &AgentState, at_ms: u64) -> bool {
    let node = sources.intent.nodes.first(&agent.name);
    let fresh_ms = match node.is_none_or(pace::is_watched) {
        true => sources.fresh_ms,
        false => sources.workers_fresh_ms,
    };
    sources.now.0.saturating_sub(at_ms) <= fresh_ms
}

/// Orders that touch no membership leave it as good as it was: no gap, in which stability would have to be waited for anew.
fn etcd_view<'a>(sources: &Sources<'_>, agent: &'a AgentState) -> Option<&'a EtcdView> {
    let fresh = agent.connected
        && is_fresh(sources, agent, agent.reported_ms)
        && agent.reported_ms >= sources.membership_ended_ms;
    let report = agent.report.as_deref().filter(|_| fresh)?;
    report.etcd.as_ref()
}

/// Also one that answers nobody until it has all of the data.
fn is_there(view: Option<&EtcdView>) -> bool {
    view.is_some_and(|view| view.running || view.receives)
}

pub(super) fn fresh_report<'a>(
    sources: &Sources<'_>,
    agent: &'a AgentState,
) -> Option<&'a NodeReport> {
    let ended = sources.ended.get(&agent.name).copied().unwrap_or_default();
    let fresh =
        agent.connected && is_fresh(sources, agent, agent.reported_ms) && ended.is_before(agent);
    agent.report.as_deref().filter(|_| fresh)
}

fn node_facts(sources: &Sources<'_>, name: &NodeName, agent: Option<&AgentState>) -> NodeFacts {
    let Some(agent) = agent.filter(|agent| !agent.revoked) else {
        return NodeFacts::default();
    };
    let mut facts = NodeFacts {
        enrolled: true,
        connected: agent.connected && is_fresh(sources, agent, agent.heard_ms),
        heard: Time(agent.heard_ms.max(sources.started_ms)),
        met: agent.heard_ms >= sources.started_ms,
        preflight_fatal: preflight_fatal(sources, name),
        lacks: lacks(agent),
        agent_version: agent.version.clone(),
        ..NodeFacts::default()
    };
    let Some(report) = fresh_report(sources, agent) else {
        return facts;
    };
    let marks = marks(sources, name, report);
    facts.etcd_running = Observed::Known(report.etcd.as_ref().is_some_and(|view| view.running));
    if let Some(kube) = &report.kube {
        facts.api_ready = Observed::Known(kube.api_ready);
    } else {
        facts.api_ready = Observed::Known(false);
    }
    facts.balancer = Observed::Known(balancer(sources, name, report));
    facts.marks = Observed::Known(marks);
    facts.endpoint = super::endpoint::observe::endpoint(report);
    facts.oldest_issue_unix = super::endpoint::observe::oldest_issue(report);
    facts.ended = super::endpoint::observe::ended(report, sources.now);
    facts
}

/// Since which protocol agents know it.
const SINCE: [(Skill, u32); 5] = [
    (Skill::HandOver, 1),
    (Skill::Unstarted, 1),
    (Skill::Drill, 2),
    (Skill::UploadConfig, 3),
    (Skill::Images, 3),
];

fn lacks(agent: &AgentState) -> BTreeSet<Skill> {
    let newer = SINCE.iter().filter(|(_, since)| agent.protocol < *since);
    newer.map(|(skill, _)| *skill).collect()
}

fn preflight_fatal(sources: &Sources<'_>, name: &NodeName) -> Vec<String> {
    let wanted = sources
        .intent
        .node(name)
        .map(|node| node.wants.preflight.0.clone());
    match sources.findings.get(&name.0) {
        Some(record) if Some(&record.digest) == wanted.as_ref() => record.fatal(),
        Some(_) | None => Vec::new(),
    }
}

fn marks(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> Marks {
    let none = quorate_proto::v1::Marks::default();
    let wire = report.marks.as_ref().unwrap_or(&none);
    let ours = !wire.cluster_id.is_empty() && wire.cluster_id == sources.record.id;
    let set = |mark: &str| ours && !mark.is_empty();
    Marks {
        preflight: Digest(wire.preflight.clone()),
        install: Digest(wire.install.clone()),
        images: Digest(wire.images.clone()),
        // A load balancer that is nothing else bears no cluster's id.
        claimed: ours || !wire.load_balancer.is_empty(),
        authority: set(&wire.authority),
        founded: set(&wire.init),
        prepared: set(&wire.prepared),
        outdated: set(&wire.prepared)
            && !set(&wire.finished)
            && super::wants::is_outdated(sources.record, name, &wire.prepared),
        finished: set(&wire.finished),
        worker: set(&wire.worker),
        manifests: Digest(if ours {
            wire.manifests.clone()
        } else {
            String::new()
        }),
        // A load balancer that is nothing else belongs to no cluster by its other marks.
        stopped: !wire.stopped.is_empty() && wire.stopped == sources.record.id,
        configured: if ours {
            let configured = wire.configured_nodes.iter();
            configured
                .map(|(node, digest)| (NodeName(node.clone()), Digest(digest.clone())))
                .collect()
        } else {
            BTreeMap::new()
        },
    }
}

fn balancer(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> BalancerFacts {
    let Some(view) = &report.load_balancer else {
        return BalancerFacts::default();
    };
    let of_api = || {
        view.backends
            .iter()
            .filter(|b| b.frontend == super::balancer::API)
    };
    let members = of_api().map(|b| NodeName(b.name.clone())).collect();
    let up = of_api()
        .filter(|b| b.up)
        .map(|b| NodeName(b.name.clone()))
        .collect();
    let wanted = super::balancer::action(sources.record, &name.0, &members).digest;
    BalancerFacts {
        running: view.running,
        current: view.digest == wanted,
        retired: !super::balancer::serves_api(sources.record, &name.0),
        members,
        up,
    }
}

/// The list is a function of etcd's log: of the linearizable ones the view with the highest applied index is the newest.
fn member_list(views: &[(&str, &EtcdView)]) -> MemberList {
    let linearizable: Vec<&EtcdView> = views
        .iter()
        .map(|(_, view)| *view)
        .filter(|view| view.linearizable && !view.members.is_empty())
        .collect();
    let Some(newest) = linearizable.iter().max_by_key(|view| view.applied_index) else {
        return MemberList::Unknown;
    };
    if let Some((node, other)) = views
        .iter()
        .find(|(_, v)| v.running && v.cluster_id != 0 && v.cluster_id != newest.cluster_id)
    {
        return MemberList::Conflict(format!(
            "{node} belongs to the etcd cluster {:x}, the others to {:x}",
            other.cluster_id, newest.cluster_id
        ));
    }
    // A member that was removed has applied less than whoever lists the others. One that has applied more has another past: a first
    // member that lost its data has formed its cluster anew, with the ids of the old one.
    let listed = |id: u64| newest.members.iter().any(|member| member.id == id);
    let knows_more = |v: &EtcdView| v.running && v.applied_index > newest.applied_index;
    let unlisted = |v: &EtcdView| v.member_id != 0 && !listed(v.member_id);
    if let Some((node, _)) = views.iter().find(|(_, v)| knows_more(v) && unlisted(v)) {
        return MemberList::Conflict(format!(
            "{node} has applied more than those who do not list it: one of them has lost its data"
        ));
    }
    let members = newest.members.iter().map(|member| Member {
        id: member.id,
        name: (!member.name.is_empty()).then(|| member.name.clone()),
        peer_url: member.peer_urls.first().cloned().unwrap_or_default(),
        learner: member.learner,
        seen_since: Time(0),
        health: health(views, member.id),
    });
    MemberList::Known(members.collect())
}

fn health(views: &[(&str, &EtcdView)], id: u64) -> Observed<MemberHealth> {
    let view = views
        .iter()
        .map(|(_, view)| *view)
        .find(|v| v.running && v.member_id == id);
    match view {
        Some(view) if view.alarms_known => Observed::Known(MemberHealth {
            serving: view.linearizable,
            leader: view.leader,
            term: view.term,
            applied: view.applied_index,
            db_size: view.db_size,
            db_quota: match view.db_quota {
                0 => safety::DEFAULT_DB_QUOTA,
                told => told,
            },
            alarms: view
                .alarms
                .iter()
                .filter(|a| a.member_id == id)
                .map(|a| a.kind.clone())
                .collect(),
        }),
        Some(_) | None => Observed::Unknown,
    }
}

#[cfg(test)]
mod tests;
