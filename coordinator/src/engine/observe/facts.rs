//! Builds the planner's [`Facts`] from [`Sources`].

#[cfg(test)]
mod tests;

use super::etcd::{etcd_view, is_there, member_list};
use super::sources::{Sources, fresh_report, is_fresh};
use super::tracker::Tracker;
use super::{endpoint, isolation, liveness, orphans};
use crate::engine::agents::AgentState;
use crate::engine::state::desired;
use crate::engine::state::load_balancer::{self, API};
use quorate_planner::model::*;
use quorate_proto::v1::{EtcdView, NodeReport};
use std::collections::{BTreeMap, BTreeSet};

pub fn facts(sources: &Sources<'_>, tracker: &mut Tracker) -> Facts {
    let mut nodes = BTreeMap::new();
    let mut views: Vec<(&str, &EtcdView)> = Vec::new();
    for node in &sources.intent.nodes {
        let agent = sources.agents.get(&node.name.0);
        if let Some(view) = agent.and_then(|agent| etcd_view(sources, agent)) {
            views.push((&node.name.0, view));
        }
        let mut known = node_facts(sources, &node.name, agent);
        let report = agent.and_then(|agent| fresh_report(sources, agent));
        let there = report.map(|it| is_there(it.etcd.as_ref()));
        let ended = sources.ended.get(&node.name.0).copied().unwrap_or_default();
        known.etcd_down_since =
            tracker.observe_etcd(&node.name, there.as_ref(), Time(ended.at_ms), sources.now);
        nodes.insert(node.name.clone(), known);
    }
    if let Some(added) = &tracker.added {
        added.discard_older(sources, &mut views);
    }
    tracker.keep_nodes(|name| nodes.contains_key(name));
    let dialers = endpoint::dialers(sources);
    tracker.observe_dialers(&dialers, sources.now);
    let dialers = dialers.by;
    tracker.observe_pools(out_of_pools(sources, &nodes), sources.now);
    let follow = views.iter().filter(|(_, it)| it.running && it.leader != 0);
    tracker.observe_followers(follow.map(|(_, it)| it.member_id), sources.now);
    let list = tracker.observe(member_list(&views), sources.now);
    liveness::observe(sources, &list, &mut nodes, &mut tracker.lives);
    let names = |set: &BTreeSet<String>| set.iter().cloned().map(NodeName).collect();
    Facts {
        nodes,
        etcd: EtcdFacts {
            list,
            stable_since: tracker.stable_since(),
            unknown_since: tracker.unknown_since(),
        },
        founder: sources.record.founder.clone().map(NodeName),
        change: sources.change.clone(),
        dirty: names(&sources.record.dirty),
        running: sources.running.clone().into(),
        troubles: sources.troubles.to_vec().into(),
        objects: endpoint::objects(sources),
        behind: names(&sources.record.behind),
        verify: sources.verify,
        proven: sources.proven.clone(),
        quiet_since: tracker.quiet_since(),
        dialers,
        stray_proxies: endpoint::stray_proxies(sources),
        formed: sources.record.formed,
        may_hold: names(&sources.record.may_hold),
        out_since: tracker.out_since(),
        out_of_service: sources
            .record
            .out_of_service
            .iter()
            .map(|(name, out)| (NodeName(name.clone()), out.clone()))
            .collect(),
        storage: sources.storage.clone(),
        armed: isolation::armed(sources.record, sources.intent),
        dirty_objects: orphans::dirty_objects(sources),
        strangers: orphans::observe(sources, tracker),
        config_changed: (sources.record.uploaded_documents.as_ref())
            .is_some_and(|it| *it != sources.record.spec.cluster.kubeadm_documents),
    }
}

/// Whether no load balancer that is not away has the node that leaves; none if one has not told.
fn out_of_pools(sources: &Sources<'_>, nodes: &BTreeMap<NodeName, NodeFacts>) -> Option<bool> {
    let leaving = &sources.record.active.removal()?.node;
    let mut out = true;
    for balancer in sources.intent.nodes.iter().filter(|it| it.balancer) {
        let known = nodes.get(&balancer.name)?;
        if known.connected || known.is_awaited(sources.now) {
            out &= !known.balancer.known()?.members.contains(leaving);
        }
    }
    Some(out)
}

fn node_facts(sources: &Sources<'_>, name: &NodeName, agent: Option<&AgentState>) -> NodeFacts {
    let Some(agent) = agent.filter(|agent| !agent.revoked) else {
        return NodeFacts::default();
    };
    let mut facts = NodeFacts {
        enrolled: true,
        connected: agent.connected && is_fresh(sources, agent, agent.heard_ms),
        heard: Time(agent.heard_ms.max(sources.started_ms)),
        met: agent.heard_ms >= sources.started_ms,
        preflight_fatal: preflight_fatal(sources, name),
        lacks: lacks(agent),
        agent_version: agent.version.clone(),
        ..NodeFacts::default()
    };
    let Some(report) = fresh_report(sources, agent) else {
        return facts;
    };
    let marks = marks(sources, name, report);
    facts.etcd_running = Observed::Known(report.etcd.as_ref().is_some_and(|view| view.running));
    facts.api_ready = Observed::Known(report.kube.as_ref().is_some_and(|it| it.api_ready));
    facts.balancer = Observed::Known(balancer(sources, name, report));
    facts.marks = Observed::Known(marks);
    facts.endpoint = endpoint::endpoint(report);
    facts.oldest_issue_unix = endpoint::oldest_issue(report);
    facts.ended = endpoint::ended(report, sources.now);
    facts
}

/// Since which protocol agents know it.
const SINCE: [(Skill, u32); 5] = [
    (Skill::HandOver, 1),
    (Skill::Unstarted, 1),
    (Skill::Drill, 2),
    (Skill::UploadConfig, 3),
    (Skill::Images, 3),
];

fn lacks(agent: &AgentState) -> BTreeSet<Skill> {
    let newer = SINCE.iter().filter(|(_, since)| agent.protocol < *since);
    newer.map(|(skill, _)| *skill).collect()
}

fn preflight_fatal(sources: &Sources<'_>, name: &NodeName) -> Vec<String> {
    let wanted = sources
        .intent
        .node(name)
        .map(|node| node.wants.preflight.0.clone());
    match sources.findings.get(&name.0) {
        Some(record) if Some(&record.digest) == wanted.as_ref() => record.fatal(),
        Some(_) | None => Vec::new(),
    }
}

fn marks(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> Marks {
    let none = quorate_proto::v1::Marks::default();
    let wire = report.marks.as_ref().unwrap_or(&none);
    let ours = !wire.cluster_id.is_empty() && wire.cluster_id == sources.record.id;
    let set = |mark: &str| ours && !mark.is_empty();
    Marks {
        preflight: Digest(wire.preflight.clone()),
        install: Digest(wire.install.clone()),
        images: Digest(wire.images.clone()),
        // A load balancer that is nothing else bears no cluster's id.
        claimed: ours || !wire.load_balancer.is_empty(),
        authority: set(&wire.authority),
        founded: set(&wire.init),
        prepared: set(&wire.prepared),
        outdated: set(&wire.prepared)
            && !set(&wire.finished)
            && desired::is_outdated(sources.record, name, &wire.prepared),
        finished: set(&wire.finished),
        worker: set(&wire.worker),
        manifests: Digest(if ours {
            wire.manifests.clone()
        } else {
            String::new()
        }),
        // A load balancer that is nothing else belongs to no cluster by its other marks.
        stopped: !wire.stopped.is_empty() && wire.stopped == sources.record.id,
        configured: if ours {
            let configured = wire.configured_nodes.iter();
            configured
                .map(|(node, digest)| (NodeName(node.clone()), Digest(digest.clone())))
                .collect()
        } else {
            BTreeMap::new()
        },
    }
}

fn balancer(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> BalancerFacts {
    let Some(view) = &report.load_balancer else {
        return BalancerFacts::default();
    };
    let of_api = || view.backends.iter().filter(|b| b.frontend == API);
    let members = of_api().map(|b| NodeName(b.name.clone())).collect();
    let up = of_api()
        .filter(|b| b.up)
        .map(|b| NodeName(b.name.clone()))
        .collect();
    let wanted = load_balancer::action(sources.record, &name.0, &members).digest;
    BalancerFacts {
        running: view.running,
        current: view.digest == wanted,
        retired: !load_balancer::serves_api(sources.record, &name.0),
        members,
        up,
    }
}
