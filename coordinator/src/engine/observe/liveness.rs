//! Collects the evidence that a silent node is dead: its agent, its kubelet lease and its etcd peer connections.

#[cfg(test)]
mod tests;

use super::sources::Sources;
use crate::engine::agents::AgentState;
use quorate_planner::controllers::dead;
use quorate_planner::model::{
    Distribution, Facts, Lease, Life, MemberList, NodeFacts, NodeName, NodeObject, Observed, Time,
};
use quorate_proto::limits::REPORT_AT_WORK_MS;
use quorate_proto::v1::{EtcdView, KubeView};
use std::collections::BTreeMap;

/// A node that was taken out of service may be away for days: nobody waits for a second.
const AWAITED_MS: u32 = 5_000;
/// That, and a report that takes its two seconds.
const CURRENT_MS: u64 = 7_500;

/// Since when each witness has seen nothing. In memory: after a restart of the coordinator it is observed anew.
#[derive(Default)]
pub struct Witnesses {
    leases: BTreeMap<NodeName, Lease>,
    peers: BTreeMap<NodeName, Time>,
}

/// Fills in what is known of each node's life.
pub fn observe(
    sources: &Sources<'_>,
    list: &MemberList,
    nodes: &mut BTreeMap<NodeName, NodeFacts>,
    witnesses: &mut Witnesses,
) {
    witnesses.leases.retain(|name, _| nodes.contains_key(name));
    witnesses.peers.retain(|name, _| nodes.contains_key(name));
    let off = !dead::acts(sources.intent) && sources.record.out_of_service.is_empty();
    // A start ends only once nodes are seen to be ready, whatever is done about dead ones.
    let off = off && sources.record.active.shutdown().is_none();
    if off || sources.intent.distribution != Distribution::Kubeadm {
        return;
    }
    let views: Vec<&AgentState> = sources
        .intent
        .members()
        .filter_map(|node| sources.agents.get(&node.name.0))
        .filter(|agent| is_current(agent, sources.now))
        .collect();
    let ready = ready(&views);
    for node in sources
        .intent
        .nodes
        .iter()
        .filter(|it| it.member || it.worker)
    {
        let Some(facts) = nodes.get_mut(&node.name) else {
            continue;
        };
        facts.node_ready = match (
            &ready,
            ready.as_ref().and_then(|it| it.get(node.name.0.as_str())),
        ) {
            (None, _) => Observed::Unknown,
            (Some(_), known) => Observed::Known(known.copied().unwrap_or_default()),
        };
        facts.life = Life {
            silent_since: silent_since(facts, sources.now),
            ..witnesses.look(&node.name, &views, sources)
        };
        let member = match list {
            MemberList::Known(members) => members.iter().find(|it| it.peer_url == node.peer_url),
            MemberList::Unknown | MemberList::Conflict(_) => None,
        };
        let away = member.and_then(|member| peer_away(&views, member.id));
        facts.life.peer_away_since = witnesses.peer(&node.name, away, sources.now);
    }
}

/// Silent nodes are reported on twice a second, and at least as often as [`AWAITED_MS`]; what is older is not what is.
fn is_current(agent: &AgentState, now: Time) -> bool {
    agent.connected && now.since(Time(agent.reported_ms)) <= CURRENT_MS
}

fn kube(agent: &AgentState) -> Option<&KubeView> {
    agent.report.as_deref()?.kube.as_ref()
}

fn etcd(agent: &AgentState) -> Option<&EtcdView> {
    agent.report.as_deref()?.etcd.as_ref()
}

/// By name, whether every control plane that tells has it as ready; none if none tells.
fn ready<'a>(views: &[&'a AgentState]) -> Option<BTreeMap<&'a str, bool>> {
    let mut all: Option<BTreeMap<&str, bool>> = None;
    for kube in views.iter().filter_map(|agent| kube(agent)) {
        if kube.nodes_known {
            let known = all.get_or_insert_default();
            for node in &kube.nodes {
                *known.entry(&node.name).or_insert(true) &= node.ready;
            }
        }
    }
    all
}

/// An agent whose certificate was taken back, or that never enrolled, tells nothing by its silence.
fn silent_since(node: &NodeFacts, now: Time) -> Observed<Option<Time>> {
    if !node.enrolled {
        return Observed::Unknown;
    }
    let silent = !node.connected || now.since(node.heard) >= dead::SUSPECT_MS;
    Observed::Known(silent.then_some(node.heard))
}

/// None: nobody tells. The leader does; agents of the last release told of each member's connections, of which one proves a life.
fn peer_away(views: &[&AgentState], id: u64) -> Option<bool> {
    let told: Vec<bool> = views
        .iter()
        .filter_map(|agent| etcd(agent))
        .filter(|view| view.peers_known && view.member_id != id)
        .map(|view| view.peers_away.contains(&id))
        .collect();
    (!told.is_empty()).then(|| told.iter().all(|away| *away))
}

impl Witnesses {
    /// Leases only grow: an API server whose memory is behind shows an older one.
    fn look(&mut self, name: &NodeName, views: &[&AgentState], sources: &Sources<'_>) -> Life {
        let now = sources.now;
        let told = views.iter().filter_map(|agent| {
            let lives = &kube(agent)?.lives;
            let life = lives.iter().find(|life| life.name == name.0)?;
            Some((life, agent.reported_ms))
        });
        let newest = told.max_by_key(|(life, at)| (life.lease_unix_us, *at));
        let Some((told, at)) = newest else {
            return Life::default();
        };
        let lease = self.leases.entry(name.clone()).or_insert(Lease {
            renewed_us: told.lease_unix_us,
            unchanged_since: now,
        });
        if told.lease_unix_us > lease.renewed_us {
            *lease = Lease {
                renewed_us: told.lease_unix_us,
                unchanged_since: now,
            };
        }
        // What was read before an order ended tells of a world that is gone.
        let ended = sources
            .ended
            .values()
            .map(|it| it.at_ms)
            .max()
            .unwrap_or_default();
        let object = match at >= ended {
            true => Observed::Known(NodeObject {
                ready: told.ready,
                tainted: told.tainted,
                terminating: told.terminating,
                to_free: told.to_free,
            }),
            false => Observed::Unknown,
        };
        Life {
            lease: Observed::Known(*lease),
            object,
            ..Life::default()
        }
    }

    /// What nobody tells for a moment begins anew: a connection may have been there in between.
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

/// Of control planes: with somebody silent they look closely.
pub fn watch_interval_ms(facts: &Facts, suspects: &[NodeName], usual: u32) -> u32 {
    let known = |node: &NodeName| facts.out_of_service.contains_key(node);
    if suspects.is_empty() {
        usual
    } else if suspects.iter().all(known) {
        AWAITED_MS.min(usual)
    } else {
        REPORT_AT_WORK_MS.min(usual)
    }
}
