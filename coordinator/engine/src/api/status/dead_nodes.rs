//! Describes the nodes that are dead, or that have fenced themselves.

use crate::agents::{AgentState, AgentStates};
use crate::observe::isolation;
use quorate_planner::controllers::dead::{Dead, NodeLiveness};
use quorate_planner::model::{Facts, NodeName, Time};
use quorate_proto::v1::{Code, Problem};
use quorate_state::ClusterRecord;
use quorate_system::clock;

/// How long `quorate status` shows that a node has fenced itself.
const SHOWN_MS: u64 = 24 * 3_600_000;

pub fn fenced(record: &ClusterRecord, now: Time) -> Vec<Problem> {
    let all = record.isolation.last.iter();
    all.filter(|(_, last)| now.since(Time(last.ended_unix_ms.unsigned_abs())) < SHOWN_MS)
        .map(|(node, last)| {
            Problem::new(Code::NodeIsolated, isolation::describe(node, last)).at(node)
        })
        .collect()
}

/// The node's detail in `quorate status`.
pub fn detail(
    dead: &Dead,
    facts: &Facts,
    agent: Option<&AgentState>,
    node: &NodeName,
) -> Option<String> {
    let Some((_, state)) = dead.states.iter().find(|(name, _)| name == node) else {
        let stopped = agent.is_some_and(stopped);
        return stopped.then(|| "has frozen pods because it was isolated".to_owned());
    };
    let silent = facts.node(node).liveness.silent_since.known();
    let silent = since(silent.copied().flatten());
    Some(match state {
        NodeLiveness::Silent => format!("its agent is silent{silent}"),
        NodeLiveness::Dead => format!("dead: agent, kubelet and etcd are silent{silent}"),
        NodeLiveness::OutOfService if silent.is_empty() && facts.node(node).connected => {
            "has returned, but is still out of service".to_owned()
        }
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
pub fn findings(record: &ClusterRecord, agents: &AgentStates) -> Vec<Problem> {
    let out = record.out_of_service.iter().map(|(node, out)| {
        let what = format!("{node} is out of service{}", since(Some(out.since)));
        let next = match agents.get(node).is_some_and(|agent| agent.connected) {
            true => "it has returned; see what it waits for: quorate status".to_owned(),
            false => format!("start the machine, and it returns to service automatically; if it will not come back: quorate node remove {node} --dead"),
        };
        Problem::new(Code::NodeDead, what)
            .at(node.clone())
            .because("its agent, kubelet and etcd stopped responding")
.next(next)
    });
    let stopped = agents.iter().filter(|(_, agent)| stopped(agent));
    let stopped = stopped.map(|(node, _)| {
        Problem::new(Code::NodeIsolated, format!("{node} has frozen the pods that must not run twice"))
            .at(node.clone())
            .because("it could neither reach the coordinator nor renew its lease, so other nodes may run its pods (deadNodes.policy)")
            .next(format!(
                "if it does not reconnect soon, check whether it can reach the API server: quorate logs {node}"
            ))
    });
    out.chain(stopped).collect()
}

/// Whether the agent reports that pods are frozen. It repeats the report when it reconnects.
fn stopped(agent: &AgentState) -> bool {
    let report = agent.report.as_deref().filter(|_| agent.connected);
    let isolation = report.and_then(|it| it.isolation.as_ref());
    isolation.is_some_and(|it| it.stopped)
}

fn since(time: Option<Time>) -> String {
    let unix_ms = time.map(|it| i64::try_from(it.0).unwrap_or(i64::MAX));
    unix_ms.map_or_else(String::new, |it| format!(", since {}", clock::rfc3339(it)))
}
