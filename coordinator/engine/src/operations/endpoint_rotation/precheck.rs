//! Checks that the cluster is healthy and the new address leads to it, before anything changes.

use crate::execute::query;
use crate::observe::{Observation, endpoint};
use crate::shared::Shared;
use quorate_planner::health::reachable;
use quorate_planner::model::{DesiredState, EndpointRotation, Facts, NodeName, StepKind};
use quorate_planner::safety;
use quorate_planner::safety::quorum;
use quorate_proto::coordinators::agent_status;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, ProbeEndpoint, Problem};
use quorate_state::{ClusterRecord, desired, load_balancer};
use std::sync::Arc;

/// How many nodes probe an external load balancer before the rotation starts. The others probe it in the first stage.
const MAX_PROBING_NODES: usize = 8;

pub async fn refusals(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    rotation: &EndpointRotation,
) -> Result<Vec<Problem>, Problem> {
    if record.active.endpoint_rotation().is_some() {
        return Ok(Vec::new()); // A resumed rotation runs its own probes before it changes anything.
    }
    let Observation { desired, facts, .. } = Observation::of(shared, record)?;
    let mut refusals = unhealthy(record, &facts, &desired);
    if !refusals.is_empty() {
        return Ok(refusals);
    }
    if rotation.external {
        refusals.extend(probe_from_nodes(shared, record, rotation, &facts, &desired).await);
    } else {
        refusals.extend(no_running_balancer(record, rotation, &facts));
    }
    Ok(refusals)
}

fn unhealthy(record: &ClusterRecord, facts: &Facts, desired: &DesiredState) -> Vec<Problem> {
    let status = format!("quorate status {}", record.name);
    let refusal = |what: &str| {
        let problem = Problem::new(Code::RefusedUnhealthy, what);
        problem.at(&record.name).next(&status)
    };
    let Ok(members) = facts.member_list() else {
        return vec![refusal("no etcd member returns a linearizable member list")];
    };
    let count = facts.voters();
    let healthy = safety::healthy_voters(members);
    let needed = quorum::quorum(count);
    let mut problems = Vec::new();
    if healthy < needed {
        let what =
            format!("{healthy} of {count} etcd voters are healthy, and the quorum is {needed}");
        problems.push(refusal(&what));
    }
    for node in reachable::control_planes(facts, desired) {
        if facts.node(&node.name).endpoint.known().is_none() {
            problems.push(
                Problem::new(
                    Code::RefusedUnknown,
                    format!("the serving certificate of {} is unknown", node.name),
                )
                .at(node.name.0.clone())
                .because("its agent has not reported yet")
                .next(agent_status(&node.name.0)),
            );
        }
    }
    problems
}

/// Unless the new address is a control plane's own, a managed load balancer must be running to serve it.
fn no_running_balancer(
    record: &ClusterRecord,
    rotation: &EndpointRotation,
    facts: &Facts,
) -> Option<Problem> {
    let mut members = record.spec.members();
    if members.any(|node| node.config.address == rotation.target.host) {
        return None;
    }
    let retired = load_balancer::retired_after(record, rotation);
    let serves = |name: &String| {
        let balancer = facts.node(&NodeName(name.clone())).balancer.known();
        !retired.contains(name) && balancer.is_some_and(|it| it.running)
    };
    let is_served = record.spec.balancers().any(|it| serves(&it.config.name));
    (!is_served).then(|| {
        Problem::new(
            Code::RefusedLoadBalancer,
            format!("no load balancer is running that could serve {}", rotation.target),
        )
        .at(record.name.clone())
        .because("its machine is not part of the cluster, its agent is not connected, or HAProxy is not running there")
        .next("add it to the cluster file as a node with the role load-balancer and apply the file; if quorate does not manage it, use --external")
    })
}

/// Probes an external load balancer from several nodes before anything depends on it.
async fn probe_from_nodes(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    rotation: &EndpointRotation,
    facts: &Facts,
    desired: &DesiredState,
) -> Vec<Problem> {
    // The backends of some load balancers reach only themselves, so a worker looks for all of them too.
    let mut nodes = reachable::nodes(facts, desired);
    let is_worker = |name: &&NodeName| {
        desired
            .node(name)
            .is_some_and(|node| node.worker && !node.control_plane)
    };
    let worker = nodes
        .iter()
        .find(is_worker)
        .filter(|_| desired.node_local)
        .cloned();
    nodes.sort_by_key(|name| Some(name) != worker.as_ref());
    let probes: Vec<_> = nodes
        .into_iter()
        .take(MAX_PROBING_NODES)
        .map(|node| {
            let is_control_plane = desired.node(&node).is_some_and(|it| it.control_plane);
            let action = Action::ProbeEndpoint(ProbeEndpoint {
                endpoint: Some(desired::endpoint(&rotation.target)),
                servers: if is_control_plane || worker.as_ref() == Some(&node) {
                    endpoint::servers(facts, desired)
                } else {
                    Vec::new()
                },
                names_pending: true,
            });
            tokio::spawn(probe(Arc::clone(shared), record.clone(), node, action))
        })
        .collect();
    let mut problems: Vec<Problem> = Vec::new();
    for task in probes {
        let Ok(Some(problem)) = task.await else {
            continue;
        };
        // Report each problem once, even if several nodes see it.
        if !problems.iter().any(|known| known.code == problem.code) {
            problems.push(problem);
        }
    }
    problems
}

async fn probe(
    shared: Arc<Shared>,
    record: ClusterRecord,
    node: NodeName,
    action: Action,
) -> Option<Problem> {
    let seconds = StepKind::Probe.properties().timeout_seconds;
    let result = query::ask(&shared, &record, &node.0, seconds, action).await;
    result.err().map(|mut problem| {
        problem.code = format!("refused-{}", problem.code);
        problem.r#where = format!("{} as seen from {node}", problem.r#where);
        problem
    })
}
