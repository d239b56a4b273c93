//! Tracks which nodes have agreed to stop their pods when they are isolated. A node counts only after its confirmation of the current
//! settings is stored, because it may be silent from then on.

use crate::engine::agents::AgentState;
use crate::engine::state::{ClusterRecord, IsolationRecord};
use crate::spec::{Spec, SpecNode};
use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredState, NodeName};
use quorate_proto::v1::{Endpoint, Isolation};
use std::collections::{BTreeMap, BTreeSet};

/// The heartbeat interval of all nodes under a dead node policy, which must notice silence quickly. A heartbeat is only a few bytes.
const HEARTBEAT_MS: u32 = 1_000;

pub fn heartbeat_ms(desired: &DesiredState) -> u32 {
    match dead::is_enabled(desired) {
        true => HEARTBEAT_MS,
        false => 0,
    }
}

/// The fencing settings to send to nodes. `None` if fencing was never enabled.
pub fn terms(record: &ClusterRecord) -> Option<Isolation> {
    let IsolationRecord {
        fence_ms,
        generation,
        ..
    } = record.isolation;
    (generation > 0).then(|| Isolation {
        fence_ms,
        generation,
        stopped: false,
        api_servers: match fence_ms {
            0 => Vec::new(),
            _ => api_servers(&record.spec),
        },
    })
}

fn api_servers(spec: &Spec) -> Vec<Endpoint> {
    let server = |node: &SpecNode| Endpoint {
        host: node.config.address.clone(),
        port: spec.api_port().into(),
    };
    spec.members().map(server).collect()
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
    agents: &BTreeMap<String, AgentState>,
) -> Option<IsolationRecord> {
    let fence_ms = dead::fence_ms(desired).unwrap_or_default();
    let mut next = record.isolation.clone();
    if next.fence_ms != fence_ms {
        next = IsolationRecord {
            fence_ms,
            generation: next.generation + 1,
            ..IsolationRecord::default()
        };
    }
    let wanted = |name: &String| fence_ms > 0 && desired.nodes.first(name).is_some();
    next.armed.retain(wanted);
    for (name, agent) in agents.iter().filter(|(name, _)| wanted(name)) {
        // A disconnected node keeps its last confirmation.
        let Some(report) = agent.report.as_deref().filter(|_| agent.connected) else {
            continue;
        };
        let same = |it: &Isolation| (it.fence_ms, it.generation) == (fence_ms, next.generation);
        if report.isolation.as_ref().is_some_and(same) {
            next.armed.insert(name.clone());
        } else {
            next.armed.remove(name);
        }
    }
    (next != record.isolation).then_some(next)
}
