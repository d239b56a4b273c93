//! Updates the control planes, or the members of a standalone etcd, one at a time.
//!
//! ```text
//!   the others are in service ─> out of the load balancers ─> connections end ─> transfer etcd leadership ─> update
//! ```
//!
//! The members that need a patch release of etcd take the same way once before, so that none is left when the first server is updated.
//!
//! A node's state is unknown for a moment after each of its steps. The node whose turn it is then stays where it is, in or out of the load
//! balancers. Otherwise each change of their backends could undo the one before.

use super::work::{self, Work};
use crate::etcd_servers;
use crate::health;
use crate::model::{
    BalancerFacts, Balancing, Capability, Decision, DesiredNode, Distribution, Inputs, Member,
    NodeName, Step, StepKind, WaitReason,
};
use crate::rollout::{self, Backend, CONNECTIONS_END_MS};
use crate::safety;
use std::collections::BTreeSet;

const RESTARTS: [StepKind; 3] = [
    StepKind::UpdateEtcd,
    StepKind::UpdateControlPlane,
    StepKind::UpdateNode,
];

pub fn next(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let desired = cx.desired;
    let is_uncertain = |it: &DesiredNode| desired.update.uncertain.contains(&it.name);
    let patch = &desired.update.etcd_patch;
    let patches = work.servers.iter().any(|it| patch.contains(&it.name));
    let servers = work.servers.iter().copied();
    let servers = servers.filter(|it| !patches || patch.contains(&it.name));
    let Some(node) = servers.min_by_key(|it| (!is_uncertain(it), !is_down(cx, it))) else {
        return Decision::default();
    };
    if let Some(other) = rollout::disrupted_control_plane(cx) {
        return Decision::wait([WaitReason::OneAtATime(other)]);
    }
    if let Some(other) = etcd_servers::due(cx).first().filter(|_| !is_down(cx, node)) {
        return Decision::wait([WaitReason::EtcdServersOutdated(other.name.clone())]);
    }
    let too_old = cx
        .facts
        .missing_capability(&node.name, Capability::UpdateEtcd);
    if let Some(wait) = too_old.filter(|_| patches) {
        return Decision::wait([wait]);
    }
    let name = node.name.clone();
    let (step, restarts) = match patches {
        true => (Step::UpdateEtcd { node: name }, patch),
        false => (
            Step::UpdateControlPlane { node: name },
            &desired.update.restarts_etcd,
        ),
    };
    // A node that an earlier update left broken may be the reason why the others do not serve.
    if is_uncertain(node) && is_down(cx, node) {
        return Decision::wait(quorum_blockers(cx, node)).then(|| work::start(cx, step));
    }
    restart(cx, work, node, restarts, step)
}

/// Starts a step that restarts the node's server, once the others serve in its place. `restarts` are the nodes whose etcd has yet to
/// restart.
pub fn restart(
    cx: Inputs<'_>,
    work: &Work<'_>,
    node: &DesiredNode,
    restarts: &BTreeSet<NodeName>,
    step: Step,
) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let mut peers = work.control_planes.clone();
    peers.retain(|it| it.name != node.name);
    let waits = [not_in_service(cx, &peers), quorum_blockers(cx, node)].concat();
    let is_needed = peers
        .iter()
        .any(|it| health::serves(facts, desired, it) == Some(false));
    let leaves = !peers.is_empty() && !is_needed && (waits.is_empty() || is_out(cx, &node.name));
    let mut decision = Decision::wait(waits)
        .then(|| {
            if leaves {
                leave(cx, node)
            } else {
                Decision::default()
            }
        })
        .then(|| rollout::transfer_leadership(cx, node, restarts).unwrap_or_default())
        .then(|| work::start(cx, step));
    decision
        .out_of_balancers
        .extend(leaves.then(|| node.name.clone()));
    decision
}

/// The nodes that stay out of the load balancers because their update is running.
pub fn restarting(cx: Inputs<'_>) -> impl Iterator<Item = NodeName> {
    let running = cx.facts.running.iter();
    running
        .filter(|it| RESTARTS.contains(&it.kind))
        .filter(move |it| {
            cx.desired
                .node(&it.subject)
                .is_some_and(|it| it.control_plane)
        })
        .filter(move |it| is_out(cx, &it.subject))
        .map(|it| it.subject.clone())
}

/// Why these control planes are not known to serve and to be healthy in every load balancer.
pub fn not_in_service(cx: Inputs<'_>, nodes: &[&DesiredNode]) -> Vec<WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let problem = |node: &&DesiredNode| {
        let name = node.name.clone();
        if facts.node(&name).markers.known().is_none() {
            return Some(WaitReason::StateUnknown(name));
        }
        if health::serves(facts, desired, node) != Some(true) {
            return Some(match desired.distribution {
                Distribution::Kubeadm => WaitReason::ApiNotReady(name),
                Distribution::Etcd => WaitReason::MemberNotServing { name: name.0 },
            });
        }
        let lagging = balancers(cx).find(|(_, it)| !it.up.contains(&name));
        lagging.map(|(on, _)| WaitReason::BalancerOutdated(on.clone()))
    };
    let unreported = desired.balancers().filter(|it| {
        let known = facts.node(&it.name);
        known.connected && known.balancer.known().is_none()
    });
    let unreported = unreported.map(|it| WaitReason::StateUnknown(it.name.clone()));
    nodes.iter().filter_map(problem).chain(unreported).collect()
}

/// The load balancers and local proxies that are known to forward to the API.
fn balancers(cx: Inputs<'_>) -> impl Iterator<Item = (&NodeName, &BalancerFacts)> {
    let all = cx.desired.nodes.iter().flat_map(move |node| {
        let known = cx.facts.node(&node.name);
        let balancer = known.balancer.known().filter(|_| node.balancer);
        let proxy = known.local_proxy.known().and_then(Option::as_ref);
        balancer.into_iter().chain(proxy).map(|it| (&node.name, it))
    });
    all.filter(|(_, it)| it.running && !it.retired)
}

fn is_out(cx: Inputs<'_>, node: &NodeName) -> bool {
    balancers(cx).any(|(_, it)| !it.members.contains(node))
}

fn is_down(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let known = cx.facts.node(&node.name);
    match cx.desired.distribution {
        Distribution::Kubeadm => known.api_ready.is(&false),
        Distribution::Etcd => known.etcd_running.is(&false),
    }
}

/// A node whose member runs is updated only while all other voters can vote. Its agent has the last word on whether etcd restarts.
fn quorum_blockers(cx: Inputs<'_>, node: &DesiredNode) -> Vec<WaitReason> {
    let is_stopped = cx.facts.node(&node.name).etcd_running.is(&false);
    if !node.holds_etcd() || is_stopped {
        return Vec::new();
    }
    let members = match cx.facts.member_list() {
        Ok(members) => members,
        Err(wait) => return vec![wait],
    };
    let others = members
        .iter()
        .filter(|it| !it.learner && it.peer_url != node.peer_url);
    let unable = others.filter(|it| !safety::can_vote(it));
    let name = |it: &Member| it.name.clone().unwrap_or_else(|| it.peer_url.clone());
    unable
        .map(|it| WaitReason::MemberNotServing { name: name(it) })
        .collect()
}

/// Waits until no load balancer forwards to the node, and its requests have had time to finish.
fn leave(cx: Inputs<'_>, node: &DesiredNode) -> Decision {
    if cx.desired.balancing != Balancing::Managed && !cx.desired.node_local {
        return Decision::default();
    }
    let since = cx.facts.out_of_balancers_since;
    let remaining_ms = CONNECTIONS_END_MS.saturating_sub(since.map_or(0, |it| cx.now.since(it)));
    let draining = (remaining_ms > 0).then(|| WaitReason::ConnectionsDraining {
        node: node.name.clone(),
        remaining_ms,
    });
    rollout::wait_for_balancers(cx, node, Backend::Removed).unwrap_or(Decision::wait(draining))
}
