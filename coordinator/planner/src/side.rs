//! Steps beside the membership change: as many at once as there are nodes. One function a concern, one step a node a round.

mod balancer;
mod bounds;
pub mod images;
mod objects;

pub use balancer::is_left;
pub use bounds::{INSTALLS_AT_ONCE, JOINS_AT_ONCE, ORDERS_A_NODE};

use crate::facts::{ChangeKind, Facts, Marks, MemberList};
use crate::founding;
use crate::intent::{Balancing, Distribution, Intent, NodeIntent, NodeName};
use crate::joining::JOINER_DOWN_MS;
use crate::membership::held_back;
use crate::safety;
use crate::step::{SideStep, StepKind};
use crate::time::Time;

pub fn steps(facts: &Facts, intent: &Intent, now: Time) -> Vec<SideStep> {
    let ground = Ground {
        now,
        gate: preflight_gate(facts, intent, now),
        founding: founding::node(facts, intent),
        via: joins_via(facts, intent),
    };
    let mut steps: Vec<SideStep> = intent
        .nodes
        .iter()
        .filter_map(|node| node_step(facts, intent, node, &ground))
        .collect();
    steps.extend(objects::steps(facts, intent));
    steps.extend(verification(facts, intent));
    steps.retain(|step| {
        let (_, subject) = step.nodes();
        !facts.is_running(step.kind(), subject)
            && held_back(facts, step.kind(), subject, now).is_none()
            && (facts.failed(subject).is_none() || images::is_import(step))
    });
    bounds::bounded(facts, steps)
}

/// What is the same for all nodes of a round.
struct Ground {
    now: Time,
    gate: Gate,
    founding: Option<NodeName>,
    /// Through whom workers join; none while the endpoint does not serve.
    via: Option<NodeName>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gate {
    Open,
    /// Some connected node has not been looked at yet.
    Looking,
    /// A node has a fatal finding: nothing is touched anywhere.
    Shut,
}

/// Nothing is installed anywhere before every new node that can be reached has passed its preflight. After a restart those count that
/// may yet come.
pub fn preflight_gate(facts: &Facts, intent: &Intent, now: Time) -> Gate {
    let mut gate = Gate::Open;
    for node in &intent.nodes {
        let known = facts.node(&node.name);
        let leaves = intent.is_leaving(&node.name);
        let away = !known.connected && known.returns_ms(now) == 0;
        if leaves || joined(facts, node) || on_its_way(facts, node) || away {
            continue;
        }
        if !known.preflight_fatal.is_empty()
            || facts
                .trouble(StepKind::Preflight, &node.name)
                .is_some_and(|t| t.given_up())
        {
            return Gate::Shut;
        }
        if !passed(facts, node) {
            gate = Gate::Looking;
        }
    }
    gate
}

fn node_step(
    facts: &Facts,
    intent: &Intent,
    node: &NodeIntent,
    ground: &Ground,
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
        let repairs = stalled || founding::at_it(facts).as_ref() == Some(name);
        if repairs && !joined(facts, node) && !installed(facts, node) {
            return install_step(facts, node, ground);
        }
        let import = images::step(facts, node).filter(|_| repairs);
        return import.or_else(|| stalled.then(|| SideStep::Finish { node: name.clone() }));
    }
    if intent.is_leaving(name) {
        // Its successor gets no vote before.
        if founding::unfinished(facts, intent).as_ref() == Some(name) {
            return Some(SideStep::Finish { node: name.clone() });
        }
        return node
            .balancer
            .then(|| balancer::step(facts, intent, name, ground.now))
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
        && let Some(step) = balancer::step(facts, intent, name, ground.now)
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
fn install_step(facts: &Facts, node: &NodeIntent, ground: &Ground) -> Option<SideStep> {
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
    ground: &Ground,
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

/// Whether this member answers clients; none if that is not known.
pub fn serves(facts: &Facts, intent: &Intent, node: &NodeIntent) -> Option<bool> {
    let member = facts.member(&node.peer_url)?;
    match intent.distribution {
        Distribution::Etcd => Some(safety::healthy_voters(std::slice::from_ref(member)) == 1),
        Distribution::Kubeadm => facts.node(&node.name).api_ready.known().copied(),
    }
}

fn endpoint_serves(facts: &Facts, intent: &Intent) -> bool {
    match intent.balancing {
        Balancing::Managed => intent.nodes.iter().filter(|n| n.balancer).any(|n| {
            facts
                .node(&n.name)
                .balancer
                .known()
                .is_some_and(|b| b.running && !b.up.is_empty())
        }),
        Balancing::None | Balancing::External => api_member(facts, intent).is_some(),
    }
}

/// A member through which the API can be used now.
pub fn api_member(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    // Its API server may be ready, and lets no administrator in yet.
    if founding::unfinished(facts, intent).is_some() {
        return None;
    }
    let can = |node: &&NodeIntent| {
        facts.node(&node.name).connected && serves(facts, intent, node) == Some(true)
    };
    let stays = |node: &&NodeIntent| !intent.is_leaving(&node.name);
    let staying = intent.members().filter(stays).find(can);
    staying
        .or_else(|| intent.members().find(can))
        .map(|node| node.name.clone())
}

/// Once all members serve: every one of them calls the others through the foreign load balancer.
fn verification(facts: &Facts, intent: &Intent) -> Vec<SideStep> {
    let all_serve = || {
        intent
            .members()
            .all(|node| joined(facts, node) && serves(facts, intent, node) == Some(true))
    };
    if !all_serve() {
        return Vec::new();
    }
    unproven(facts, intent)
        .map(|node| SideStep::Probe {
            node: node.name.clone(),
        })
        .collect()
}

/// Members that have yet to call the others through the foreign load balancer.
pub fn unproven<'a>(facts: &'a Facts, intent: &'a Intent) -> impl Iterator<Item = &'a NodeIntent> {
    let verify = facts.verify && intent.balancing == Balancing::External;
    let members = intent.members().filter(move |_| verify);
    members.filter(|node| !facts.proven.contains(&node.name))
}

pub fn installed(facts: &Facts, node: &NodeIntent) -> bool {
    let known = facts.node(&node.name);
    known
        .marks
        .known()
        .is_some_and(|m| m.install == node.wants.install)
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

/// Whether the node is part of the cluster already; such a node is neither examined nor installed anew.
pub fn joined(facts: &Facts, node: &NodeIntent) -> bool {
    let known = facts.node(&node.name);
    let Some(marks) = known.marks.known() else {
        return false;
    };
    let as_member = match &facts.etcd.list {
        MemberList::Known(_) => {
            marks.finished && facts.member(&node.peer_url).is_some_and(|m| !m.learner)
        }
        MemberList::Unknown | MemberList::Conflict(_) => marks.finished,
    };
    let balancer = known.balancer.known();
    let as_balancer = balancer.is_some_and(|b| b.running && b.current);
    // A control plane that is also a worker joins only as a control plane.
    let as_worker = node.member || marks.worker;
    (!node.member || as_member) && (!node.worker || as_worker) && (!node.balancer || as_balancer)
}

fn holds_slot(facts: &Facts, node: &NodeName) -> bool {
    facts
        .change
        .as_ref()
        .is_some_and(|change| &change.node == node)
}

#[cfg(test)]
mod tests;
