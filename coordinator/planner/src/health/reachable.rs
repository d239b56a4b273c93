//! Which nodes of the cluster can be reached.

use crate::model::{DesiredNode, DesiredState, Facts, Inputs, NodeName, WaitReason};
use std::collections::BTreeSet;

/// Whether the node has joined as a control plane or a worker. A node without a report is assumed to have.
pub fn belongs(facts: &Facts, node: &DesiredNode) -> bool {
    if !node.runs_workloads() {
        return false;
    }
    match facts.node(&node.name).markers.known() {
        Some(_) if facts.unadopted.contains(&node.name) => true,
        Some(markers) => {
            (node.control_plane && markers.finished) || (node.worker && markers.worker)
        }
        None => true,
    }
}

/// A node without a report is assumed to have joined, unless etcd shows that it has not.
pub fn has_joined(facts: &Facts, node: &DesiredNode) -> bool {
    let unlisted =
        node.holds_etcd() && facts.member_list().is_ok() && facts.member(&node.peer_url).is_none();
    belongs(facts, node) && !unlisted && !facts.dirty.contains(&node.name)
}

/// The control planes that have joined, whether or not they can be reached.
pub fn joined_control_planes<'a>(facts: &Facts, desired: &'a DesiredState) -> Vec<&'a DesiredNode> {
    let all = desired.control_planes();
    all.filter(|node| has_joined(facts, node)).collect()
}

pub fn present(facts: &Facts, node: &DesiredNode) -> bool {
    belongs(facts, node) && facts.node(&node.name).connected
}

/// The reachable control planes and workers.
pub fn nodes(facts: &Facts, desired: &DesiredState) -> Vec<NodeName> {
    let present = |node: &&DesiredNode| present(facts, node);
    desired
        .nodes
        .iter()
        .filter(present)
        .map(|node| node.name.clone())
        .collect()
}

pub fn control_planes<'a>(facts: &Facts, desired: &'a DesiredState) -> Vec<&'a DesiredNode> {
    desired
        .control_planes()
        .filter(|node| present(facts, node))
        .collect()
}

pub fn workers<'a>(facts: &Facts, desired: &'a DesiredState) -> Vec<&'a DesiredNode> {
    let workers = desired.nodes.iter().filter(|node| !node.control_plane);
    workers.filter(|node| present(facts, node)).collect()
}

/// The unreachable nodes of the cluster, including load balancers.
pub fn unreachable(facts: &Facts, desired: &DesiredState) -> BTreeSet<NodeName> {
    desired
        .nodes
        .iter()
        .filter(|node| (belongs(facts, node) || node.balancer) && !facts.node(&node.name).connected)
        .map(|node| node.name.clone())
        .collect()
}

/// A wait for each control plane that may still reconnect. Treating it as unreachable would take it out of the load balancers.
pub fn reconnecting(cx: Inputs<'_>) -> impl Iterator<Item = WaitReason> {
    let names = cx.desired.control_planes().map(|node| &node.name);
    names
        .filter(move |name| {
            !cx.facts.missed_endpoint_rotation.contains(name)
                && cx.facts.node(name).may_reconnect(cx.now)
        })
        .map(|name| WaitReason::Reconnecting(name.clone()))
}

/// Whether the node has joined as an etcd member. A node whose markers are unknown may have.
pub fn is_etcd_member(facts: &Facts, node: &DesiredNode) -> bool {
    let markers = facts.node(&node.name).markers.known();
    node.holds_etcd() && (belongs(facts, node) || markers.is_none_or(|it| it.finished))
}

/// The connected nodes that have joined as etcd members.
pub fn etcd_members<'a>(facts: &Facts, desired: &'a DesiredState) -> Vec<&'a DesiredNode> {
    let present =
        |node: &&DesiredNode| is_etcd_member(facts, node) && facts.node(&node.name).connected;
    desired.etcd_members().filter(present).collect()
}
