//! What must be true of each node, and what each part of a cluster needs in order to work. No step depends on this, so a false condition
//! never blocks the operation that mends it.

use crate::model::{DesiredNode, DesiredState, Facts, Phase, StepKind};

/// What the facts show about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCondition {
    AgentConnected,
    /// The node has joined, and the steps that run on it only maintain it. The other conditions show what those steps take down.
    Settled,
    KubeletHealthy,
    EtcdRuns,
    ApiServerReady,
}

/// Each condition that applies to the node, and whether it is true. A node that does not report is not settled.
pub fn of_node(
    facts: &Facts,
    desired: &DesiredState,
    node: &DesiredNode,
    phase: Option<Phase>,
) -> Vec<(NodeCondition, bool)> {
    use NodeCondition::*;
    let known = facts.node(&node.name);
    let is_server = known.is_marked(|markers| markers.finished);
    let has_joined = is_server || known.is_marked(|markers| markers.worker);
    let running = facts.running.by_name(&node.name.0).map(|step| step.kind);
    let kinds = Vec::from_iter(
        running.chain(
            facts
                .failures
                .by_name(&node.name.0)
                .map(|failure| failure.kind),
        ),
    );
    let is_upkeep = !kinds.is_empty() && kinds.iter().all(|kind| kind.properties().background);
    // A rollout reconfigures every load balancer and proxy for each server that it takes out.
    let follows = [StepKind::ConfigureBalancer, StepKind::ConfigureLocalProxy];
    let is_following = follows
        .iter()
        .any(|kind| facts.is_running(*kind, &node.name));
    let is_maintained = matches!(phase, Some(Phase::Update | Phase::Renew | Phase::Endpoint))
        || (is_following && (desired.operation.is_some() || desired.update.active));
    let is_settled = phase == Some(Phase::Ready)
        || (has_joined && is_maintained)
        || (is_upkeep && phase != Some(Phase::Failed) && super::joined(facts, node));
    let all = [
        (AgentConnected, true, known.connected),
        (Settled, known.connected, is_settled),
        (
            KubeletHealthy,
            has_joined && desired.has_kubelet(node),
            known.kubelet_healthy.is(&true),
        ),
        (
            EtcdRuns,
            is_server && node.holds_etcd(),
            known.etcd_running.is(&true),
        ),
        (
            ApiServerReady,
            is_server && desired.runs_static_pods(node),
            known.api_ready.is(&true),
        ),
    ];
    all.into_iter()
        .filter_map(|(condition, applies, holds)| applies.then_some((condition, holds)))
        .collect()
}
