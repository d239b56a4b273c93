//! Tracks which nodes have agreed to stop their pods when they are isolated. A node counts only after it has confirmed
//! the current terms and that is stored, because it may be silent from then on.

use crate::engine::agents::AgentState;
use crate::engine::state::{ClusterRecord, IsolationRecord};
use crate::spec::{Spec, SpecNode};
use quorate_planner::controllers::dead;
use quorate_planner::model::{Intent, NodeName};
use quorate_proto::v1::{Endpoint, Isolation};
use std::collections::{BTreeMap, BTreeSet};

/// Of everybody, with a policy: silence has to be noticed in good time. A heartbeat is a few bytes.
const HEARTBEAT_MS: u32 = 1_000;

pub fn heartbeat_ms(intent: &Intent) -> u32 {
    match dead::acts(intent) {
        true => HEARTBEAT_MS,
        false => 0,
    }
}

/// What nodes are told; nothing where no terms were ever given.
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

/// On the terms of the file as it is now.
pub fn armed(record: &ClusterRecord, intent: &Intent) -> BTreeSet<NodeName> {
    let known = &record.isolation;
    let current = dead::fence_ms(intent) == Some(known.fence_ms);
    let armed = known.armed.iter().filter(|_| current);
    armed.cloned().map(NodeName).collect()
}

/// What the record is to say, if it does not. Written before nodes are told.
pub fn next(
    record: &ClusterRecord,
    intent: &Intent,
    agents: &BTreeMap<String, AgentState>,
) -> Option<IsolationRecord> {
    let fence_ms = dead::fence_ms(intent).unwrap_or_default();
    let mut next = record.isolation.clone();
    if next.fence_ms != fence_ms {
        next = IsolationRecord {
            fence_ms,
            generation: next.generation + 1,
            ..IsolationRecord::default()
        };
    }
    let wanted = |name: &String| fence_ms > 0 && intent.nodes.first(name).is_some();
    next.armed.retain(wanted);
    for (name, agent) in agents.iter().filter(|(name, _)| wanted(name)) {
        // Of a node that is away stands what it said last.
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
