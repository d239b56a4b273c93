//! The status of each node.

use super::dead_nodes;
use crate::agents::{AgentState, AgentStates};
use crate::observe::pace::recent_views;
use quorate_planner::model::{Facts, NodeName, Phase, Time};
use quorate_planner::round;
use quorate_planner::safety::availability::faults::Fault;
use quorate_proto::v1::{ClusterNodeStatus, KubeNode};
use quorate_state::ClusterRecord;
use quorate_state::node_index::roles;
use std::collections::{BTreeMap, BTreeSet};

/// Kubernetes takes up to 50 s to notice that a kubelet is gone. Until then, the Ready condition of a silent node may be stale.
const NODE_MONITOR_GRACE_MS: u64 = 60_000;

pub fn node_statuses(
    record: &ClusterRecord,
    facts: &Facts,
    round: &round::Round,
    agents: &AgentStates,
    now: Time,
) -> Vec<ClusterNodeStatus> {
    let kube = kube_nodes(record, agents, now);
    record
        .spec
        .nodes
        .iter()
        .map(|node| {
            let name = NodeName(node.config.name.clone());
            let known = facts.node(&name);
            let silent = agents.get(&name.0).filter(|_| !known.connected);
            let last_seen_ms = silent.map_or(0, |agent| agent.last_seen_ms);
            let may_be_stale =
                silent.is_some() && now.since(Time(last_seen_ms)) < NODE_MONITOR_GRACE_MS;
            let progress = round.progress.get(&name);
            let state = dead_nodes::detail(&round.dead, facts, agents.get(&name.0), &name);
            let object = kube.as_ref().and_then(|all| all.get(&node.config.name));
            let component = if record.spec.has_kubernetes() && !node.config.etcd {
                "kubelet"
            } else {
                "etcd"
            };
            let host = agents.get(&name.0).and_then(AgentState::host);
            let version = host.and_then(|it| it.versions.get(component).cloned());
            let joined = progress.is_some_and(|p| p.phase == Phase::Ready);
            let is_expected = joined && record.spec.has_kubelet(&node.config);
            let is_missing = is_expected && kube.is_some() && object.is_none();

            ClusterNodeStatus {
                name: name.0.clone(),
                roles: roles(&node.config),
                address: node.config.address.clone(),
                zone: node.config.zone.clone(),
                connected: known.connected,
                phase: progress
                    .map(|p| p.phase.as_str().to_owned())
                    .unwrap_or_default(),
                version: version.unwrap_or_default(),
                ready: object.map_or(joined && !is_missing, |o| o.ready && !may_be_stale),
                ready_unknown: is_expected && kube.is_none(),
                detail: match (progress, object) {
                    _ if state.is_some() => state.unwrap_or_default(),
                    (Some(p), _) if !p.detail.is_empty() => p.detail.clone(),
                    (_, Some(object)) if !object.ready => {
                        format!("Node is not Ready: {}", object.reason)
                    }
                    _ if is_missing => "its Node object does not exist".to_owned(),
                    _ => String::new(),
                },
                cordoned: object.is_some_and(|it| it.unschedulable),
                last_seen_unix_ms: i64::try_from(last_seen_ms).unwrap_or(i64::MAX),
            }
        })
        .collect()
}

/// Marks each node whose proxy is down, because the cluster's own line names only the first few.
pub fn note_proxies(nodes: &mut [ClusterNodeStatus], faults: &[Fault]) {
    for fault in faults {
        let Fault::LocalProxiesDown(down) = fault else {
            continue;
        };
        let down: BTreeSet<&String> = down.iter().map(|it| &it.0).collect();
        for node in nodes.iter_mut().filter(|it| down.contains(&it.name)) {
            let separator = if node.detail.is_empty() { "" } else { "; " };
            node.detail = format!("its node-local proxy is down{separator}{}", node.detail);
        }
    }
}

/// The newest list of Node objects that any control plane reported.
pub fn kube_nodes<'a>(
    record: &ClusterRecord,
    agents: &'a AgentStates,
    now: Time,
) -> Option<BTreeMap<&'a String, &'a KubeNode>> {
    let (_, newest) = recent_views(&record.spec, agents, now)
        .filter(|(_, kube)| kube.nodes_known)
        .max_by_key(|(agent, _)| agent.reported_ms)?;
    Some(newest.nodes.iter().map(|node| (&node.name, node)).collect())
}
