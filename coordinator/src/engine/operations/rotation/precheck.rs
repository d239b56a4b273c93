//! Checks that the cluster is healthy and the new address leads to it, before anything changes.

use crate::engine::execute::query;
use crate::engine::observe::{Observation, endpoint};
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, desired, load_balancer};
use quorate_planner::health::reachable;
use quorate_planner::model::{Facts, Intent, MemberList, NodeName, Rotation, StepKind};
use quorate_planner::safety;
use quorate_planner::safety::quorum;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ProbeEndpoint, Problem};
use std::sync::Arc;

/// Nodes that a foreign load balancer is looked at from. The rest of them prove it in the first stage.
const NODES_THAT_LOOK: usize = 8;

pub async fn refusals(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    rotation: &Rotation,
) -> Result<Vec<Problem>, Problem> {
    if record.active.rotation().is_some() {
        return Ok(Vec::new()); // it goes on; nothing changes without a proof there either
    }
    let Observation { intent, facts, .. } = Observation::of(shared, record)?;
    let mut refusals = unhealthy(record, &facts, &intent);
    if !refusals.is_empty() {
        return Ok(refusals);
    }
    if rotation.external {
        refusals.extend(look_from_nodes(shared, record, rotation, &facts, &intent).await);
    } else {
        refusals.extend(balancer_away(record, rotation, &facts));
    }
    Ok(refusals)
}

fn unhealthy(record: &ClusterRecord, facts: &Facts, intent: &Intent) -> Vec<Problem> {
    let status = format!("quorate status {}", record.name);
    let voters = match &facts.etcd.list {
        MemberList::Known(members) => members,
        MemberList::Unknown | MemberList::Conflict(_) => {
            return vec![
                Problem::new(
                    "refused-unhealthy",
                    "no member gives a linearizable member list",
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
                "refused-unhealthy",
                format!(
                    "{healthy} of {count} voters are healthy; {} are needed",
                    quorum::quorum(count)
                ),
            )
            .at(record.name.clone())
            .next(status.clone()),
        );
    }
    for node in reachable::members(facts, intent) {
        if facts.node(&node.name).endpoint.known().is_none() {
            problems.push(
                Problem::new(
                    "refused-unknown",
                    format!("it is not known which certificate {} serves", node.name),
                )
                .at(node.name.0.clone())
                .because("its agent is older than the coordinator, or has not reported yet")
                .next(format!("on {}: systemctl status quorate-agent", node.name)),
            );
        }
    }
    problems
}

/// The machine that the new address names has to be a load balancer of this cluster that runs.
fn balancer_away(record: &ClusterRecord, rotation: &Rotation, facts: &Facts) -> Option<Problem> {
    let to_member = record
        .spec
        .members()
        .any(|node| node.config.address == rotation.target.host);
    if to_member {
        return None;
    }
    let serving: Vec<&str> = record
        .spec
        .nodes
        .iter()
        .filter(|node| node.config.load_balancer)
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
            "refused-load-balancer",
            format!("no load balancer runs that could serve {}", rotation.target),
        )
        .at(record.name.clone())
        .because("its machine is not part of the cluster, its agent is away, or HAProxy does not run there")
        .next("add it to the cluster file as a node with the role load-balancer and apply that; or say --external if it is somebody else's")
    })
}

/// A foreign load balancer: calls through it from several machines, while nothing depends on it yet.
async fn look_from_nodes(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    rotation: &Rotation,
    facts: &Facts,
    intent: &Intent,
) -> Vec<Problem> {
    let asked: Vec<_> = reachable::nodes(facts, intent)
        .into_iter()
        .take(NODES_THAT_LOOK)
        .map(|node| {
            let member = intent.node(&node).is_some_and(|it| it.member);
            let action = Action::ProbeEndpoint(ProbeEndpoint {
                endpoint: Some(desired::endpoint(&rotation.target)),
                servers: if member {
                    endpoint::servers(facts)
                } else {
                    Vec::new()
                },
                names_pending: true,
            });
            tokio::spawn(look(Arc::clone(shared), record.clone(), node, action))
        })
        .collect();
    let mut problems: Vec<Problem> = Vec::new();
    for task in asked {
        let Ok(Some(problem)) = task.await else {
            continue;
        };
        // The same finding from several machines is one finding.
        if !problems.iter().any(|known| known.code == problem.code) {
            problems.push(problem);
        }
    }
    problems
}

async fn look(
    shared: Arc<Shared>,
    record: ClusterRecord,
    node: NodeName,
    action: Action,
) -> Option<Problem> {
    let seconds = StepKind::Probe.properties().timeout_seconds;
    let found = match query::run(&shared, &record, &node.0, seconds, action).await {
        Err(problem) => Some(problem),
        Ok(result) => query::succeeded(result).err(),
    };
    found.map(|mut problem| {
        problem.code = format!("refused-{}", problem.code);
        problem.r#where = format!("{} as seen from {node}", problem.r#where);
        problem
    })
}
