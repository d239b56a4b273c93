//! Takes each node from preflight to joined, with at most one step per node and round.

use super::{balancer, images, objects};
use crate::health::{self, api_member, installed, joined};
use crate::membership::{bootstrap, join::JOINER_DOWN_MS};
use crate::model::{
    Balancing, ChangeKind, Context, Distribution, Facts, Intent, Marks, MemberList, NodeIntent,
    NodeName, SideStep, StepKind, Time,
};
use std::collections::BTreeSet;

pub fn steps(cx: Context<'_>, out_of_balancers: &BTreeSet<NodeName>) -> Vec<SideStep> {
    let Context { facts, intent, now } = cx;
    let ground = Ground {
        now,
        out_of_balancers,
        gate: preflight_gate(facts, intent, now),
        founding: bootstrap::candidate(facts, intent),
        via: joins_via(facts, intent),
    };
    let nodes = intent.nodes.iter();
    nodes
        .filter_map(|node| node_step(facts, intent, node, &ground))
        .collect()
}

/// What is the same for all nodes of a round.
struct Ground<'a> {
    now: Time,
    out_of_balancers: &'a BTreeSet<NodeName>,
    gate: Gate,
    founding: Option<NodeName>,
    /// Through whom workers join; none while the endpoint does not serve.
    via: Option<NodeName>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gate {
    Open,
    /// Some connected node has not been looked at yet.
    Pending,
    /// A node has a fatal finding: nothing is touched anywhere.
    Closed,
}

/// Nothing is installed anywhere before every new node that can be reached has passed its preflight. After a restart those count that
/// may yet come.
pub fn preflight_gate(facts: &Facts, intent: &Intent, now: Time) -> Gate {
    let mut gate = Gate::Open;
    for node in &intent.nodes {
        let known = facts.node(&node.name);
        let leaves = intent.is_leaving(&node.name);
        let away = !known.connected && known.reconnect_grace_ms(now) == 0;
        if leaves || joined(facts, node) || on_its_way(facts, node) || away {
            continue;
        }
        if !known.preflight_fatal.is_empty() || facts.is_given_up(StepKind::Preflight, &node.name) {
            return Gate::Closed;
        }
        if !passed(facts, node) {
            gate = Gate::Pending;
        }
    }
    gate
}

fn node_step(
    facts: &Facts,
    intent: &Intent,
    node: &NodeIntent,
    ground: &Ground<'_>,
) -> Option<SideStep> {
    let name = &node.name;
    let known = facts.node(name);
    let marks = known.marks.known()?;
    if !known.connected || facts.busy(name) {
        return None;
    }
    if holds_slot(facts, name) {
        // Its membership change cannot complete while its etcd is down, so corrections must reach it in the meantime.
        let stalled = is_stalled(facts, intent, node, ground.now);
        let repairs = stalled || bootstrap::lock_holder(facts).as_ref() == Some(name);
        if repairs && !joined(facts, node) && !installed(facts, node) {
            return install_step(facts, node, ground);
        }
        let import = images::step(facts, node).filter(|_| repairs);
        return import.or_else(|| stalled.then(|| SideStep::Finish { node: name.clone() }));
    }
    if intent.is_leaving(name) {
        // Its successor gets no vote before.
        if health::unfinished_bootstrap(facts, intent).as_ref() == Some(name) {
            return Some(SideStep::Finish { node: name.clone() });
        }
        return node
            .balancer
            .then(|| balancer::step(facts, intent, name, ground.out_of_balancers, ground.now))
            .flatten();
    }
    if facts.dirty.contains(name) {
        return (!facts.is_clean(name)).then(|| SideStep::Reset { node: name.clone() });
    }
    // It was away when its cluster was started.
    if marks.stopped {
        return Some(SideStep::StartNode { node: name.clone() });
    }
    let set_up = is_examined(facts, node) && installed(facts, node);
    if !set_up && !joined(facts, node) {
        return install_step(facts, node, ground);
    }
    if node.balancer
        && let Some(step) = balancer::step(facts, intent, name, ground.out_of_balancers, ground.now)
    {
        return Some(step);
    }
    if let Some(step) = images::step(facts, node) {
        return Some(step);
    }
    if node.member {
        return member_step(facts, intent, node, marks, ground);
    }
    if node.worker && !marks.worker {
        let via = ground.via.clone()?;
        return Some(SideStep::JoinWorker {
            node: name.clone(),
            via,
        });
    }
    None
}

fn is_examined(facts: &Facts, node: &NodeIntent) -> bool {
    on_its_way(facts, node) || passed(facts, node)
}

/// The preflight checks, and then the installation.
fn install_step(facts: &Facts, node: &NodeIntent, ground: &Ground<'_>) -> Option<SideStep> {
    let name = node.name.clone();
    if is_examined(facts, node) {
        return (ground.gate == Gate::Open).then_some(SideStep::Install {
            node: name,
            images_only: false,
        });
    }
    let failed = !facts.node(&name).preflight_fatal.is_empty();
    (!failed).then_some(SideStep::Preflight { node: name })
}

/// An unfinished control plane whose etcd was started, stays down, and cannot be dropped as a learner. Waiting for it would reveal
/// nothing. The finish step applies a corrected configuration, or fails with the reason why etcd does not run.
fn is_stalled(facts: &Facts, intent: &Intent, node: &NodeIntent, now: Time) -> bool {
    let known = facts.node(&node.name);
    let Some(marks) = known.marks.known().filter(|it| !it.finished) else {
        return false;
    };
    let since = known.etcd_down_since;
    let down = since.is_some_and(|since| now.since(since) >= JOINER_DOWN_MS);
    let change = facts.change.as_ref().filter(|it| it.node == node.name);
    let joins = change.is_some_and(|it| it.kind == ChangeKind::Join && it.started);
    let votes = match facts.member(&node.peer_url) {
        Some(member) => !member.learner && member.started(),
        // Without its vote there may be no quorum, and so no member list.
        None => {
            facts.etcd.list == MemberList::Unknown && (joins || (marks.founded && !facts.formed))
        }
    };
    intent.distribution == Distribution::Kubeadm && down && votes
}

fn member_step(
    facts: &Facts,
    intent: &Intent,
    node: &NodeIntent,
    marks: &Marks,
    ground: &Ground<'_>,
) -> Option<SideStep> {
    let name = &node.name;
    let founds = ground.founding.as_ref() == Some(name);
    // The order puts the founder on record, and changes nothing where the authorities are.
    if founds && (!marks.authority || facts.founder.is_none()) {
        // Machines that were installed for an earlier cluster come here at once.
        let open = marks.authority || (ground.gate == Gate::Open && facts.may_hold.is_empty());
        return open.then(|| SideStep::CreateAuthority { node: name.clone() });
    }
    let voter = facts
        .member(&node.peer_url)
        .is_some_and(|m| !m.learner && m.started());
    if voter || is_stalled(facts, intent, node, ground.now) {
        return (!marks.finished).then(|| SideStep::Finish { node: name.clone() });
    }
    // A learner is removed and its node reset before it is prepared again.
    let unlisted = !facts.members().is_empty() && facts.member(&node.peer_url).is_none();
    if founds || (marks.prepared && !(marks.outdated && unlisted)) {
        return None; // its turn comes with the membership change
    }
    // The list is not known for a moment after each change: that makes no joiner of the founder.
    if (marks.finished || marks.founded) && facts.members().is_empty() {
        return None;
    }
    let from = authority_holder(facts, intent)?;
    Some(SideStep::Prepare {
        node: name.clone(),
        from,
    })
}

/// A node that can hand out the cluster's authorities.
fn authority_holder(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let holds = |name: &NodeName| {
        let known = facts.node(name);
        known.connected
            && known
                .marks
                .known()
                .is_some_and(|m| m.authority || m.finished)
    };
    let stays = |name: &NodeName| holds(name) && !intent.is_leaving(name);
    let founder = facts.founder.clone().filter(stays);
    founder
        .or_else(|| facts.nodes.keys().find(|name| stays(name)).cloned())
        .or_else(|| facts.nodes.keys().find(|name| holds(name)).cloned())
}

fn joins_via(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let via = api_member(facts, intent).filter(|_| endpoint_serves(facts, intent));
    via.filter(|via| !objects::uploads_config(facts, intent, via))
}

fn endpoint_serves(facts: &Facts, intent: &Intent) -> bool {
    match intent.balancing {
        Balancing::Managed => intent.balancers().any(|n| {
            facts
                .node(&n.name)
                .balancer
                .known()
                .is_some_and(|b| b.running && !b.up.is_empty())
        }),
        Balancing::None | Balancing::External => api_member(facts, intent).is_some(),
    }
}

/// Installed, and taken up by this cluster since. What another one has left installed is examined anew.
fn on_its_way(facts: &Facts, node: &NodeIntent) -> bool {
    let marks = facts.node(&node.name).marks.known();
    marks.is_some_and(|marks| marks.claimed) && installed(facts, node)
}

fn passed(facts: &Facts, node: &NodeIntent) -> bool {
    let known = facts.node(&node.name);
    known
        .marks
        .known()
        .is_some_and(|m| m.preflight == node.wants.preflight)
}

fn holds_slot(facts: &Facts, node: &NodeName) -> bool {
    facts
        .change
        .as_ref()
        .is_some_and(|change| &change.node == node)
}
