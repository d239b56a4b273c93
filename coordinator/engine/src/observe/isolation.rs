//! Tracks which nodes have agreed to fence themselves when they are isolated. A node counts only after its confirmation of the current
//! settings is stored, because it may be silent from then on.

use crate::agents::AgentStates;
use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredNode, DesiredState, NodeName};
use quorate_proto::limits::FENCED_PODS_NAMED;
use quorate_proto::ports::WITNESS;
use quorate_proto::v1::{Endpoint, Fencing, Isolation};
use quorate_spec::Spec;
use quorate_state::{ClusterRecord, IsolationRecord};
use std::collections::BTreeSet;

/// The length of the longest `NAMESPACE/NAME`.
const MAX_POD_NAME: usize = 317;

/// The fencing settings to send to nodes. `None` if fencing was never enabled.
pub fn terms(record: &ClusterRecord, desired: &DesiredState) -> Option<Isolation> {
    let IsolationRecord {
        fence_ms,
        generation,
        ..
    } = record.isolation;
    (generation > 0).then(|| Isolation {
        fence_ms,
        generation,
        restoring: record
            .active
            .recovery()
            .is_some_and(|recovery| recovery.snapshot.is_some()),
        // A frontend that has the witnesses' port keeps it.
        witnesses: match record
            .spec
            .frontends
            .iter()
            .any(|frontend| frontend.port == WITNESS)
        {
            true => 0,
            false => u32::try_from(dead::witnesses_of_life(desired)).unwrap_or_default(),
        },
        api_servers: match fence_ms {
            0 => Vec::new(),
            _ => api_servers(&record.spec, desired),
        },
        ..Isolation::default()
    })
}

fn api_servers(spec: &Spec, desired: &DesiredState) -> Vec<Endpoint> {
    let server = |node: &DesiredNode| Endpoint::new(node.address.clone(), spec.api_port().into());
    desired.control_planes().map(server).collect()
}

/// The nodes that have confirmed the fencing settings of the current cluster file.
pub fn armed(record: &ClusterRecord, desired: &DesiredState) -> BTreeSet<NodeName> {
    let known = &record.isolation;
    let current = dead::fence_ms(desired) == Some(known.fence_ms);
    let armed = known.armed.iter().filter(|_| current);
    armed.cloned().map(NodeName).collect()
}

/// The new fencing record, if it has changed. It is stored before it is sent to the nodes.
pub fn next(
    record: &ClusterRecord,
    desired: &DesiredState,
    agents: &AgentStates,
) -> Option<IsolationRecord> {
    let fence_ms = dead::fence_ms(desired).unwrap_or_default();
    let mut next = record.isolation.clone();
    if next.fence_ms != fence_ms {
        next = IsolationRecord {
            fence_ms,
            generation: next.generation + 1,
            armed: BTreeSet::new(),
            ..next
        };
    }
    let wanted = |name: &String| fence_ms > 0 && desired.nodes.first(name).is_some();
    next.armed.retain(wanted);
    next.last
        .retain(|name, _| desired.nodes.first(name).is_some());
    for (name, agent) in agents.iter().filter(|(name, _)| wanted(name)) {
        // A disconnected node keeps its last confirmation.
        let Some(report) = agent.report.as_deref().filter(|_| agent.connected) else {
            continue;
        };
        let last = report
            .isolation
            .as_ref()
            .and_then(|reported| reported.last.as_ref());
        if let Some(last) = last.filter(|last| last.ended_unix_ms != 0) {
            let named = last.pods.iter().take(FENCED_PODS_NAMED);
            let pods = named
                .map(|pod| pod.chars().take(MAX_POD_NAME).collect())
                .collect();
            next.last.insert(name.clone(), Fencing { pods, ..*last });
        }
        let same = |it: &Isolation| (it.fence_ms, it.generation) == (fence_ms, next.generation);
        if report.isolation.as_ref().is_some_and(same) {
            next.armed.insert(name.clone());
        } else {
            next.armed.remove(name);
        }
    }
    (next != record.isolation).then_some(next)
}

/// The line in `quorate status` and in the audit log.
pub fn describe(node: &str, fencing: &Fencing) -> String {
    let began = quorate_system::clock::rfc3339(fencing.began_unix_ms);
    let seconds = fencing
        .ended_unix_ms
        .saturating_sub(fencing.began_unix_ms)
        .max(0)
        / 1_000;
    let mut pods = fencing.pods.join(", ");
    if let more @ 1.. = (fencing.frozen as usize).saturating_sub(fencing.pods.len()) {
        pods += &format!(" and {more} more");
    }
    let killed = match fencing.killed {
        0 => String::new(),
        killed => format!(", and then killed {killed} that had been deleted meanwhile"),
    };
    format!("{node} fenced itself at {began}: it froze {pods} for {seconds} s{killed}")
}
