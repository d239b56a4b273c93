//! Collects the evidence that a silent node is dead: its agent, its kubelet lease, its etcd peer connections and the witnesses.

#[cfg(test)]
mod tests;

use super::sources::Sources;
use crate::agents::AgentState;
use quorate_planner::controllers::dead;
use quorate_planner::model::{
    Facts, Lease, Liveness, MemberList, NodeFacts, NodeName, NodeObject, Observed, Time,
};
use quorate_proto::limits::ACTIVE_REPORT_MS;
use std::collections::BTreeMap;

/// The report interval if all suspects are already out of service. They may be away for days, so a delay does not matter.
const OUT_OF_SERVICE_REPORT_MS: u32 = 5_000;
/// [`OUT_OF_SERVICE_REPORT_MS`], plus the two seconds that a report can take.
const MAX_REPORT_AGE_MS: u64 = 7_500;
/// A witness may have been called since its report. This much is within the planner's margin for fencing.
const MAX_WITNESS_AGE_MS: u64 = 3_000;

/// Since when each lease and peer connection has shown no sign of life. This is observed again after the coordinator restarts.
#[derive(Default)]
pub struct SilenceTimers {
    leases: BTreeMap<NodeName, Lease>,
    peers: BTreeMap<NodeName, Time>,
}

/// Fills in the liveness of each node. While nothing needs the rest, that is only whether it has a Node.
pub fn observe(
    sources: &Sources<'_>,
    list: &MemberList,
    nodes: &mut BTreeMap<NodeName, NodeFacts>,
    witnesses: &mut SilenceTimers,
) {
    witnesses.leases.retain(|name, _| nodes.contains_key(name));
    witnesses.peers.retain(|name, _| nodes.contains_key(name));
    if !sources.desired.has_kubernetes() {
        return;
    }
    let views: Vec<&AgentState> = sources
        .desired
        .control_planes()
        .filter_map(|node| sources.agents.get(&node.name.0))
        .filter(|agent| is_current(agent, sources.now))
        .collect();
    let ready = ready(&views);
    let is_needed = is_needed(sources);
    let all = sources.desired.nodes.iter();
    for node in all.filter(|it| it.runs_workloads()) {
        let Some(facts) = nodes.get_mut(&node.name) else {
            continue;
        };
        let has_no_object = ready
            .as_ref()
            .is_some_and(|listed| !listed.contains_key(node.name.0.as_str()));
        if !is_needed {
            facts.liveness.has_no_object = has_no_object;
            continue;
        }
        facts.node_ready = match &ready {
            None => Observed::Unknown,
            Some(ready) => Observed::Known(ready.get(node.name.0.as_str()) == Some(&true)),
        };
        let agent = sources.agents.get(&node.name.0);
        let isolation = agent.and_then(|agent| agent.report.as_deref()?.isolation.as_ref());
        facts.liveness = Liveness {
            has_old_pods: isolation.is_some_and(|reported| reported.has_old_pods),
            has_no_object,
            silent_since: silent_since(facts, sources.now),
            ..witnesses.liveness(&node.name, &views, sources)
        };
        let member = match list {
            MemberList::Known(members) => members.iter().find(|it| it.peer_url == node.peer_url),
            MemberList::Unknown | MemberList::Conflict(_) => None,
        };
        let away = member.and_then(|member| is_peer_disconnected(&views, member.id));
        facts.liveness.peer_disconnected_since = witnesses.peer(&node.name, away, sources.now);
    }
}

/// Whether anything acts on dead nodes or waits for Ready ones.
fn is_needed(sources: &Sources<'_>) -> bool {
    let record = sources.record;
    let handles_dead_nodes = dead::is_enabled(sources.desired) || !record.out_of_service.is_empty();
    let waits_until_ready = record.active.shutdown().is_some()
        || record.active.maintenance().is_some()
        || record.spec.maintenance.window.is_some();
    // A node that joins again is drained only if it is Ready.
    let rejoins = record
        .active
        .removal()
        .is_some_and(|it| it.rejoin.is_some());
    handles_dead_nodes || waits_until_ready || rejoins
}

/// Control planes report on silent nodes at least every [`OUT_OF_SERVICE_REPORT_MS`], so older reports are outdated.
fn is_current(agent: &AgentState, now: Time) -> bool {
    agent.connected && now.since(Time(agent.reported_ms)) <= MAX_REPORT_AGE_MS
}

/// For each node, whether all reporting control planes see it as Ready. `None` if none reports.
fn ready<'a>(views: &[&'a AgentState]) -> Option<BTreeMap<&'a str, bool>> {
    let mut all: Option<BTreeMap<&str, bool>> = None;
    for kube in views.iter().filter_map(|agent| agent.kube()) {
        if kube.nodes_known {
            let known = all.get_or_insert_default();
            for node in &kube.nodes {
                *known.entry(&node.name).or_insert(true) &= node.ready;
            }
        }
    }
    all
}

/// The silence of an agent that was revoked or never enrolled proves nothing.
fn silent_since(node: &NodeFacts, now: Time) -> Observed<Option<Time>> {
    if !node.enrolled {
        return Observed::Unknown;
    }
    let silent = !node.connected || now.since(node.last_seen) >= dead::SUSPECT_MS;
    Observed::Known(silent.then_some(node.last_seen))
}

/// `None` if no member reports on its peers. The leader does, and one connection proves liveness.
fn is_peer_disconnected(views: &[&AgentState], id: u64) -> Option<bool> {
    let reported: Vec<bool> = views
        .iter()
        .filter_map(|agent| agent.etcd())
        .filter(|view| view.peers_known && view.member_id != id)
        .map(|view| view.peers_away.contains(&id))
        .collect();
    (!reported.is_empty()).then(|| reported.iter().all(|away| *away))
}

impl SilenceTimers {
    /// A lease only moves forward. An API server with a stale cache may show an older one.
    fn liveness(
        &mut self,
        name: &NodeName,
        views: &[&AgentState],
        sources: &Sources<'_>,
    ) -> Liveness {
        let now = sources.now;
        let reported = views.iter().filter_map(|agent| {
            let lives = &agent.kube()?.lives;
            let life = lives.iter().find(|life| life.name == name.0)?;
            Some((life, agent.reported_ms))
        });
        let recent = reported
            .clone()
            .filter(|(_, at)| now.since(Time(*at)) <= MAX_WITNESS_AGE_MS);
        let unheard_since = recent
            .map(|(life, at)| Time(at.saturating_sub(life.unheard_ms.unwrap_or(at))))
            .collect();
        let newest = reported.max_by_key(|(life, at)| (life.lease_unix_us, *at));
        let Some((reported, at)) = newest else {
            return Liveness::default();
        };
        let seen = Lease {
            renewed_us: reported.lease_unix_us,
            unchanged_since: now,
        };
        let lease = self.leases.entry(name.clone()).or_insert(seen);
        if seen.renewed_us > lease.renewed_us {
            *lease = seen;
        }
        let host = sources.agents.get(&name.0).and_then(AgentState::host);
        // A Node object that was read before an order ended is outdated.
        let object = match sources.past.ended.values().all(|it| at >= it.at_ms) {
            true => Observed::Known(NodeObject {
                ready: reported.ready,
                tainted: reported.tainted,
                terminating: reported.terminating,
                to_force_delete: reported.to_free,
                fencing_stopped: reported.fencing_stopped,
                needs_reboot: !reported.detached_in_boot.is_empty()
                    && host.is_none_or(|host| host.boot_id == reported.detached_in_boot),
            }),
            false => Observed::Unknown,
        };
        Liveness {
            lease: Observed::Known(*lease),
            object,
            unheard_since,
            ..Liveness::default()
        }
    }

    /// Any gap in the reports restarts the timer, because the peer may have been connected meanwhile.
    fn peer(&mut self, name: &NodeName, away: Option<bool>, now: Time) -> Observed<Option<Time>> {
        if away != Some(true) {
            self.peers.remove(name);
        }
        match away {
            None => Observed::Unknown,
            Some(false) => Observed::Known(None),
            Some(true) => {
                let since = self.peers.entry(name.clone()).or_insert(now);
                Observed::Known(Some(*since))
            }
        }
    }
}

/// The report interval of control planes, which is shorter while a node is silent.
pub fn watch_interval_ms(facts: &Facts, suspects: &[NodeName], usual: u32) -> u32 {
    let known = |node: &NodeName| facts.out_of_service.contains_key(node);
    if suspects.is_empty() {
        usual
    } else if suspects.iter().all(known) {
        OUT_OF_SERVICE_REPORT_MS.min(usual)
    } else {
        ACTIVE_REPORT_MS.min(usual)
    }
}
