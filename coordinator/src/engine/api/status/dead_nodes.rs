//! Describes the nodes that are dead, or that have stopped their pods because they are isolated.

use crate::clock;
use crate::engine::agents::AgentState;
use crate::engine::state::ClusterRecord;
use quorate_planner::controllers::dead::{Dead, NodeLiveness};
use quorate_planner::model::{Facts, NodeName, Time};
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeMap;

/// The node's detail in `quorate status`.
pub fn detail(
    dead: &Dead,
    facts: &Facts,
    agent: Option<&AgentState>,
    node: &NodeName,
) -> Option<String> {
    let Some((_, state)) = dead.states.iter().find(|(name, _)| name == node) else {
        let stopped = agent.is_some_and(stopped);
        return stopped.then(|| "stopped its pods because it was isolated".to_owned());
    };
    let silent = facts.node(node).liveness.silent_since.known();
    let silent = since(silent.copied().flatten());
    Some(match state {
        NodeLiveness::Silent => format!("its agent is silent{silent}"),
        NodeLiveness::Dead => format!("dead: agent, kubelet and etcd are silent{silent}"),
        NodeLiveness::OutOfService => {
            let out = facts.out_of_service.get(node).map(|it| it.since);
            format!(
                "dead: tainted out of service so that its pods move{}",
                since(out)
            )
        }
    })
}

/// The findings for `quorate check`, each with a cause and a next step.
pub fn findings(record: &ClusterRecord, agents: &BTreeMap<String, AgentState>) -> Vec<Problem> {
    let out = record.out_of_service.iter().map(|(node, out)| {
        let what = format!("{node} is out of service{}", since(Some(out.since)));
        Problem::new(Code::NodeDead, what)
            .at(node.clone())
            .because("its agent, kubelet and etcd stopped responding")
            .next(format!(
                "start the machine, and it returns to service automatically; if it will not come back: quorate node remove {node} --dead"
            ))
    });
    let stopped = agents.iter().filter(|(_, agent)| stopped(agent));
    let stopped = stopped.map(|(node, _)| {
        Problem::new(Code::NodeIsolated, format!("{node} has stopped its pods"))
            .at(node.clone())
            .because("it could neither reach the coordinator nor renew its lease, so other nodes may run its pods (deadNodes.policy)")
            .next(format!(
                "if it does not reconnect soon, check whether it can reach the API server: quorate logs {node}"
            ))
    });
    out.chain(stopped).collect()
}

/// Whether the agent reports that it has stopped its pods. It repeats the report when it reconnects.
fn stopped(agent: &AgentState) -> bool {
    let report = agent.report.as_deref().filter(|_| agent.connected);
    let isolation = report.and_then(|it| it.isolation.as_ref());
    isolation.is_some_and(|it| it.stopped)
}

fn since(time: Option<Time>) -> String {
    let unix_ms = time.map(|it| i64::try_from(it.0).unwrap_or(i64::MAX));
    unix_ms.map_or_else(String::new, |it| format!(", since {}", clock::rfc3339(it)))
}
