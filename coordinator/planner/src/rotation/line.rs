//! Every place that carries the address: the cluster's objects, then members one at a time, then workers in batches, then kube-proxy.
//! kube-proxy begins earlier where nothing but files for people is left: its new pods take longer than all of these.

use super::{Turn, presence};
use crate::facts::{Facts, ObjectFacts, Observed, Running};
use crate::intent::{Distribution, Intent, NodeIntent, NodeName};
use crate::side;
use crate::step::{SideStep, StepKind};
use crate::waiting::WaitingOn;
use std::collections::BTreeSet;

/// Kubelets that are restarted at once: a fault in the new address shows on few nodes before it is on all.
pub const WORKERS_AT_ONCE: usize = 10;
/// Of a large cluster one node in so many: each batch takes rounds, which look at all nodes.
const BATCHES: usize = 20;
/// Each kubelet that starts lists its pods and all Services.
const MOST_AT_ONCE: usize = 100;
/// What kubeadm's files for people end in, also the one for emergencies. Nothing starts anew when they change.
const FOR_PEOPLE: &str = "admin.conf";

pub fn bring(facts: &Facts, intent: &Intent, turn: &mut Turn) {
    if intent.distribution == Distribution::Etcd {
        return; // nothing on etcd's machines carries the address but the certificates
    }
    objects(facts, intent, turn);
    if !turn.is_idle() {
        return;
    }
    let mut of_workers = Turn::default();
    workers(facts, intent, &mut of_workers);
    let starts = |node: &NodeIntent| starts_anew(facts, intent, &node.name);
    let kubelets_stay =
        of_workers.is_idle() && !presence::members(facts, intent).into_iter().any(starts);
    members(facts, intent, turn);
    if turn.is_idle() {
        *turn = of_workers;
    }
    if turn.is_idle() || kubelets_stay {
        proxies(facts, intent, turn);
    }
}

pub fn objects(facts: &Facts, intent: &Intent, turn: &mut Turn) {
    if intent.distribution == Distribution::Etcd {
        return;
    }
    let Observed::Known(objects) = &facts.objects else {
        turn.waits.push(WaitingOn::ObjectsUnknown);
        return;
    };
    if objects_in_line(objects, intent) {
        return;
    }
    match through(facts, intent, StepKind::SetObjects) {
        None => turn.waits.push(WaitingOn::NoMemberToAsk),
        Some(via) => turn.steps.push(SideStep::SetObjects { via }),
    }
}

pub fn objects_in_line(objects: &ObjectFacts, intent: &Intent) -> bool {
    let wanted = intent.endpoint.address.to_string();
    let names = intent.endpoint.wanted_names();
    let unwanted = intent.endpoint.unwanted_names();
    objects.kubeadm == wanted
        && names.is_subset(&objects.names)
        && unwanted.is_disjoint(&objects.names)
        && (!has_info(objects) || (objects.info == wanted && objects.info_signed))
        && (objects.proxy.is_empty() || objects.proxy == wanted)
}

/// Some take cluster-info away, as it is readable by everybody. Then there is nothing that could be signed either.
pub fn has_info(objects: &ObjectFacts) -> bool {
    !objects.info.is_empty() || objects.info_signed
}

/// None: not known.
pub fn node_in_line(facts: &Facts, intent: &Intent, node: &NodeName) -> Option<bool> {
    let wanted = intent.endpoint.address.to_string();
    let known = facts.node(node);
    let carriers = &known.endpoint.known()?.carriers;
    let strays = carriers
        .iter()
        .filter(|it| it.follows && it.value != wanted);
    Some(strays.count() == 0)
}

/// Whether this member's kubelet, which starts kube-proxy's pod, or a controller is yet to start anew. Also while that is not known.
fn starts_anew(facts: &Facts, intent: &Intent, node: &NodeName) -> bool {
    let wanted = intent.endpoint.address.to_string();
    let known = facts.node(node).endpoint.known();
    known.is_none_or(|it| {
        let mut strays = it
            .carriers
            .iter()
            .filter(|it| it.follows && it.value != wanted);
        strays.any(|it| !it.place.ends_with(FOR_PEOPLE))
    })
}

fn members(facts: &Facts, intent: &Intent, turn: &mut Turn) {
    let in_line = |node: &NodeIntent| node_in_line(facts, intent, &node.name);
    presence::one_by_one(facts, intent, turn, in_line, |node| SideStep::SetCarriers {
        node,
    });
}

fn batch(nodes: usize) -> usize {
    (nodes / BATCHES).clamp(WORKERS_AT_ONCE, MOST_AT_ONCE)
}

fn workers(facts: &Facts, intent: &Intent, turn: &mut Turn) {
    let under_way = facts
        .running
        .iter()
        .filter(|run| run.kind == StepKind::SetCarriers)
        .count();
    let running = |name: &NodeName| facts.is_running(StepKind::SetCarriers, name);
    let mut behind = Vec::new();
    for node in presence::workers(facts, intent) {
        match node_in_line(facts, intent, &node.name) {
            None => turn
                .waits
                .push(WaitingOn::ServingUnknown(node.name.clone())),
            // Its files come first, and the kubelet that is to read them after: until the order has ended it is not done.
            Some(true) if running(&node.name) => behind.push(node.name.clone()),
            Some(true) => {}
            Some(false) => behind.push(node.name.clone()),
        }
    }
    // Those under way are among them, and count.
    let room = batch(intent.nodes.len()).saturating_sub(under_way);
    let (now, later): (Vec<_>, Vec<_>) = behind.into_iter().partition(running);
    let begin = later.into_iter().take(room);
    let steps = now.into_iter().chain(begin);
    turn.steps
        .extend(steps.map(|node| SideStep::SetCarriers { node }));
    if !turn.steps.is_empty() {
        turn.waits.clear(); // a step is what happens next
    }
}

/// A pod without a mark is as kubeadm made it: right until the endpoint first moves, and on a node that was away then.
fn is_old(facts: &Facts, intent: &Intent, node: &NodeName, held: &str, wanted: &str) -> bool {
    let rotation = intent.endpoint.rotation.as_ref();
    let moves = rotation.is_some_and(|it| it.other.is_some() && !it.rolling_back);
    match held {
        "" => moves || facts.behind.contains(node),
        held => held != wanted,
    }
}

/// Proxies that run with another configuration, of nodes that can be reached. One batch at a time.
fn proxies(facts: &Facts, intent: &Intent, turn: &mut Turn) {
    let Observed::Known(objects) = &facts.objects else {
        return;
    };
    if objects.proxy.is_empty() {
        return;
    }
    let wanted = intent.endpoint.address.to_string();
    let present: BTreeSet<NodeName> = presence::nodes(facts, intent).into_iter().collect();
    let old: BTreeSet<NodeName> = objects
        .proxies
        .iter()
        .filter(|(node, address)| {
            let old = is_old(facts, intent, node, address, &wanted);
            present.contains(*node) && (old || facts.stray_proxies.contains(*node))
        })
        .map(|(node, _)| node.clone())
        .take(batch(intent.nodes.len()))
        .collect();
    if old.is_empty() {
        return;
    }
    match through(facts, intent, StepKind::RestartProxies) {
        None => turn.waits.push(WaitingOn::NoMemberToAsk),
        Some(via) => turn
            .steps
            .push(SideStep::RestartProxies { via, nodes: old }),
    }
}

/// Nobody begins what another one is at, who is not known to serve for a moment after its own files have changed.
fn through(facts: &Facts, intent: &Intent, kind: StepKind) -> Option<NodeName> {
    let at_it = |run: &&Running| run.kind == kind && facts.node(&run.on).connected;
    let via = facts.running.iter().find(at_it).map(|run| run.on.clone());
    via.or_else(|| side::api_member(facts, intent))
}

#[cfg(test)]
mod tests {
    #[test]
    fn batches_grow_with_the_cluster_within_bounds() {
        assert_eq!([3, 200, 1_000, 10_000].map(super::batch), [10, 10, 50, 100]);
    }
}
