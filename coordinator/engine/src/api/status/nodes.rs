//! The status of each node.

use crate::agents::AgentState;
use crate::api::diagnosis::Gathered;
use crate::observe::components;
use quorate_planner::controllers::dead::{Dead, NodeLiveness};
use quorate_planner::diagnosis::{Diagnosis, Finding, has_frozen_pods, since};
use quorate_planner::model::{Facts, NodeName, Phase, Time};
use quorate_proto::v1::{CheckName, ClusterNodeStatus, Severity};
use quorate_state::node_index::roles;
use std::collections::{BTreeMap, BTreeSet};

/// Kubernetes takes up to 50 s to notice that a kubelet is gone. Until then, the Ready condition of a silent node may be stale.
const NODE_MONITOR_GRACE_MS: u64 = 60_000;
/// A node's `detail` has shorter words for these findings.
const WORDED_HERE: [CheckName; 2] = [CheckName::NodeReady, CheckName::LocalProxy];

pub fn node_statuses(seen: &Gathered<'_>, diagnosis: &Diagnosis) -> Vec<ClusterNodeStatus> {
    let (record, now) = (seen.record, seen.now);
    let (facts, round, agents) = (&seen.facts, &seen.round, &seen.agents);
    let kube = components::node_objects(record, agents, now);
    let proxies = diagnosis.of_kind(CheckName::LocalProxy);
    let down = proxies.filter(|it| it.severity == Severity::Fatal);
    let without_proxy = BTreeSet::from_iter(down.flat_map(|it| &it.id.node));
    let faults = faults(diagnosis);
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
            let state = liveness(&round.dead, facts, agents.get(&name.0), &name);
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
            let faults = faults.get(&name).filter(|_| known.connected);
            let faults = faults.map_or(&[][..], Vec::as_slice);
            let lacks_kubelet = faults.iter().any(|it| it.id.kind == CheckName::Kubelet);
            let cause = faults.iter().find(|it| !WORDED_HERE.contains(&it.id.kind));
            let cause = cause.and_then(|it| it.problem.as_ref());
            let is_ready = object.map_or(joined && !is_missing, |o| o.ready && !may_be_stale);
            let mut detail = match (progress, object) {
                _ if state.is_some() => state.unwrap_or_default(),
                (Some(p), _) if !p.detail.is_empty() => p.detail.clone(),
                _ if let Some(cause) = cause => cause.what.clone(),
                (_, Some(object)) if !object.ready => {
                    format!("Node is not Ready: {}", object.reason)
                }
                _ if is_missing => "its Node object does not exist".to_owned(),
                _ => String::new(),
            };
            if without_proxy.contains(&name) {
                let separator = if detail.is_empty() { "" } else { "; " };
                detail = format!("its node-local proxy is down{separator}{detail}");
            }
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
                ready: is_ready && !lacks_kubelet,
                ready_unknown: is_expected && kube.is_none() && !lacks_kubelet,
                failing: !faults.is_empty(),
                detail,
                cordoned: object.is_some_and(|it| it.unschedulable),
                last_seen_unix_ms: i64::try_from(last_seen_ms).unwrap_or(i64::MAX),
            }
        })
        .collect()
}

/// The fatal findings of each node, causes first. Those that another node causes are no fault of this one.
fn faults(diagnosis: &Diagnosis) -> BTreeMap<&NodeName, Vec<&Finding>> {
    let mut faults = BTreeMap::<_, Vec<_>>::new();
    for finding in diagnosis.conditions() {
        let Some(node) = &finding.id.node else {
            continue;
        };
        let origin = finding.caused_by.as_ref().and_then(|id| id.node.as_ref());
        if finding.severity == Severity::Fatal && origin.is_none_or(|origin| origin == node) {
            faults.entry(node).or_default().push(finding);
        }
    }
    faults
}

/// Describes a node that is silent or dead, or that has fenced itself.
fn liveness(
    dead: &Dead,
    facts: &Facts,
    agent: Option<&AgentState>,
    node: &NodeName,
) -> Option<String> {
    let Some((_, state)) = dead.states.iter().find(|(name, _)| name == node) else {
        let connected = agent.filter(|it| it.connected);
        let stopped = has_frozen_pods(connected?.report.as_ref()?);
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
