//! The inputs from which facts are built, and the rules for when a report is recent enough to use.

use super::pace;
use crate::engine::agents::AgentState;
use crate::engine::state::{ClusterRecord, FindingsRecord};
use quorate_planner::model::{Answer, Intent, NodeName, Time};
use quorate_planner::model::{Change, Running, Trouble};
use quorate_proto::v1::NodeReport;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
    pub storage: Option<Answer>,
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
    pub fn is_before(self, agent: &AgentState) -> bool {
        let report = agent.report.as_deref();
        // A quick agent's report comes in the result's own millisecond, which `at_ms` is past: its number tells then.
        let from_ms = self.at_ms.saturating_sub(u64::from(self.report > 0));
        agent.reported_ms >= from_ms && report.is_some_and(|it| it.sequence >= self.report)
    }
}

pub fn is_fresh(sources: &Sources<'_>, agent: &AgentState, at_ms: u64) -> bool {
    let node = sources.intent.nodes.first(&agent.name);
    let fresh_ms = match node.is_none_or(pace::is_watched) {
        true => sources.fresh_ms,
        false => sources.workers_fresh_ms,
    };
    sources.now.0.saturating_sub(at_ms) <= fresh_ms
}

pub fn fresh_report<'a>(sources: &Sources<'_>, agent: &'a AgentState) -> Option<&'a NodeReport> {
    let ended = sources.ended.get(&agent.name).copied().unwrap_or_default();
    let fresh =
        agent.connected && is_fresh(sources, agent, agent.reported_ms) && ended.is_before(agent);
    agent.report.as_deref().filter(|_| fresh)
}
