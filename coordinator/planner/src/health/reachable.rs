//! Which nodes of the cluster can be reached.

use crate::model::{Context, Facts, Intent, NodeIntent, NodeName, WaitingOn};
use std::collections::BTreeSet;

/// Part of the cluster, as far as is known: a node that is away may be.
pub fn belongs(facts: &Facts, node: &NodeIntent) -> bool {
    if !node.runs_workloads() {
        return false;
    }
    match facts.node(&node.name).marks.known() {
        Some(marks) => (node.member && marks.finished) || (node.worker && marks.worker),
        None => true,
    }
}

pub fn present(facts: &Facts, node: &NodeIntent) -> bool {
    belongs(facts, node) && facts.node(&node.name).connected
}

/// Members and workers that can be reached.
pub fn nodes(facts: &Facts, intent: &Intent) -> Vec<NodeName> {
    let present = |node: &&NodeIntent| present(facts, node);
    intent
        .nodes
        .iter()
        .filter(present)
        .map(|node| node.name.clone())
        .collect()
}

pub fn members<'a>(facts: &Facts, intent: &'a Intent) -> Vec<&'a NodeIntent> {
    intent
        .members()
        .filter(|node| present(facts, node))
        .collect()
}

pub fn workers<'a>(facts: &Facts, intent: &'a Intent) -> Vec<&'a NodeIntent> {
    let workers = intent.nodes.iter().filter(|node| !node.member);
    workers.filter(|node| present(facts, node)).collect()
}

/// Nodes of the cluster, load balancers too, that cannot be reached.
pub fn away(facts: &Facts, intent: &Intent) -> BTreeSet<NodeName> {
    intent
        .nodes
        .iter()
        .filter(|node| (belongs(facts, node) || node.balancer) && !facts.node(&node.name).connected)
        .map(|node| node.name.clone())
        .collect()
}

/// A wait for each control plane that may still reconnect. Treating it as unreachable would take it out of the load balancers.
pub fn reconnecting(cx: Context<'_>) -> impl Iterator<Item = WaitingOn> {
    let names = cx.intent.members().map(|node| &node.name);
    names
        .filter(move |name| {
            !cx.facts.behind.contains(name) && cx.facts.node(name).is_awaited(cx.now)
        })
        .map(|name| WaitingOn::Reconnecting(name.clone()))
}
