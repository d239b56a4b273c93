//! The inputs from which facts are built, and the rules for when a report is recent enough to use.

use super::pace;
use crate::agents::{AgentState, AgentStates};
use quorate_planner::model::{
    CoordinatorQuorum, DesiredState, NodeName, SteadyClock, StorageCheck, Time,
};
use quorate_planner::model::{MembershipChange, RunningStep, StepFailure};
use quorate_proto::v1::{KubeView, NodeReport};
use quorate_state::{ClusterRecord, FindingsRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The inputs from which facts are built.
pub struct Sources<'a> {
    pub record: &'a ClusterRecord,
    pub desired: &'a DesiredState,
    pub agents: &'a AgentStates,
    pub membership_lock: Option<MembershipChange>,
    pub failures: &'a [StepFailure],
    pub running: Vec<RunningStep>,
    pub findings: &'a BTreeMap<String, Arc<FindingsRecord>>,
    pub fresh_ms: u64,
    /// Like `fresh_ms`, for nodes that are only workers. They report less often in large clusters.
    pub workers_fresh_ms: u64,
    /// Nothing is known of a member or load balancer that has been silent for longer, however recent its report is.
    pub silent_ms: u64,
    pub past: &'a PastOrders,
    /// Whether the running operation must verify an external load balancer.
    pub verify_balancer: bool,
    /// When this coordinator started listening to agents.
    pub started_ms: u64,
    /// The last answer to a storage check.
    pub storage: Option<StorageCheck>,
    pub coordinators: CoordinatorQuorum,
    pub clock: SteadyClock,
    pub now: Time,
}

/// What a cluster's loop remembers of the orders that have ended. Reports from before their end are outdated.
#[derive(Default)]
pub struct PastOrders {
    /// When the last order of each node ended.
    pub ended: BTreeMap<String, OrderEnd>,
    /// When the last membership order of any node ended.
    pub membership_ended_ms: u64,
    /// When an order last wrote the cluster's API objects.
    pub objects_ended_ms: u64,
    /// When the requests for serving certificates were last reviewed. Those that were not approved are left to the operator.
    pub approved_ms: u64,
    /// The nodes that have verified the rotation's target. They verify it again after a restart.
    pub probed: BTreeSet<NodeName>,
    pub probe_was_blind: bool,
    /// The nodes on which this operation has restarted kube-proxy. A restart of the coordinator allows one more.
    pub restarted_proxies: BTreeSet<NodeName>,
}

impl PastOrders {
    pub fn end_of(&self, node: &str) -> OrderEnd {
        self.ended.get(node).copied().unwrap_or_default()
    }
}

/// When an order ended, which decides whether its node's reports are outdated.
#[derive(Clone, Copy, Debug, Default)]
pub struct OrderEnd {
    pub at_ms: u64,
    /// The number of the first report that was started after the order ended, or 0 if unknown. Earlier reports may arrive later.
    pub report: u64,
}

impl OrderEnd {
    pub fn is_before(self, agent: &AgentState) -> bool {
        let report = agent.report.as_deref();
        // A fast agent reports in the same millisecond as the result, which is just before `at_ms`. The report's number then decides.
        let from_ms = self.at_ms.saturating_sub(u64::from(self.report > 0));
        agent.reported_ms >= from_ms && report.is_some_and(|it| it.sequence >= self.report)
    }
}

pub fn is_fresh(sources: &Sources<'_>, agent: &AgentState, at_ms: u64) -> bool {
    let node = sources.desired.nodes.first(&agent.name);
    let age = |ms: u64| sources.now.0.saturating_sub(ms);
    match node.is_none_or(pace::is_watched) {
        true => age(at_ms) <= sources.fresh_ms && age(agent.last_seen_ms) <= sources.silent_ms,
        false => age(at_ms) <= sources.workers_fresh_ms,
    }
}

pub fn fresh_report<'a>(sources: &Sources<'_>, agent: &'a AgentState) -> Option<&'a NodeReport> {
    let ended = sources.past.end_of(&agent.name);
    let fresh =
        agent.connected && is_fresh(sources, agent, agent.reported_ms) && ended.is_before(agent);
    agent.report.as_deref().filter(|_| fresh)
}

/// The current views of Kubernetes, each with the control plane that has reported it.
pub fn kube_views<'a>(sources: &Sources<'a>) -> Vec<(&'a AgentState, &'a KubeView)> {
    let views = sources.desired.control_planes().filter_map(|node| {
        let agent = sources.agents.get(&node.name.0)?;
        Some((agent, fresh_report(sources, agent)?.kube.as_ref()?))
    });
    views.collect()
}
