//! Checks that the cluster is healthy and the new address leads to it, before anything changes.

use crate::engine::execute::query;
use crate::engine::observe::{Observation, endpoint};
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, desired, load_balancer};
use quorate_planner::health::reachable;
use quorate_planner::model::{
    DesiredState, EndpointRotation, Facts, MemberList, NodeName, StepKind,
};
use quorate_planner::safety;
use quorate_planner::safety::quorum;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, ProbeEndpoint, Problem};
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
    let voters = match &facts.etcd.list {
        MemberList::Known(members) => members,
        MemberList::Unknown | MemberList::Conflict(_) => {
            return vec![
                Problem::new(
                    Code::RefusedUnhealthy,
                    "no etcd member returns a linearizable member list",
                )
                .at(record.name.clone())
                .next(status),
            ];
        }
    };
    let count = voters.iter().filter(|member| !member.learner).count();
    let healthy = safety::healthy_voters(voters);
    let mut problems = Vec::new();
    if healthy < quorum::quorum(count) {
        problems.push(
            Problem::new(
                Code::RefusedUnhealthy,
                format!(
                    "{healthy} of {count} etcd voters are healthy, and the quorum is {}",
                    quorum::quorum(count)
                ),
            )
            .at(record.name.clone())
            .next(status.clone()),
        );
    }
    for node in reachable::control_planes(facts, desired) {
        if facts.node(&node.name).endpoint.known().is_none() {
            problems.push(
                Problem::new(
                    Code::RefusedUnknown,
                    format!("the serving certificate of {} is unknown", node.name),
                )
                .at(node.name.0.clone())
                .because("its agent is older than the coordinator, or has not reported yet")
                .next(format!("on {}: systemctl status quorate-agent", node.name)),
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
    let to_control_plane = record
        .spec
        .members()
        .any(|node| node.config.address == rotation.target.host);
    if to_control_plane {
        return None;
    }
    let serving: Vec<&str> = record
        .spec
        .balancers()
        .map(|node| node.config.name.as_str())
        .filter(|name| {
            !load_balancer::retired_after(record, rotation).contains(*name)
                && facts
                    .node(&NodeName((*name).to_owned()))
                    .balancer
                    .known()
                    .is_some_and(|balancer| balancer.running)
        })
        .collect();
    serving.is_empty().then(|| {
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
    let probes: Vec<_> = reachable::nodes(facts, desired)
        .into_iter()
        .take(MAX_PROBING_NODES)
        .map(|node| {
            let is_control_plane = desired.node(&node).is_some_and(|it| it.control_plane);
            let action = Action::ProbeEndpoint(ProbeEndpoint {
                endpoint: Some(desired::endpoint(&rotation.target)),
                servers: if is_control_plane {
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
    let failure = match query::run(&shared, &record, &node.0, seconds, action).await {
        Err(problem) => Some(problem),
        Ok(result) => query::succeeded(result).err(),
    };
    failure.map(|mut problem| {
        problem.code = format!("refused-{}", problem.code);
        problem.r#where = format!("{} as seen from {node}", problem.r#where);
        problem
    })
}
