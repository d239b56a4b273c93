//! Keeps the backends of each node's local proxy up to date, and removes the proxy once nothing uses it.

use crate::model::{Address, DesiredNode, DesiredState, Facts, Inputs, NodeName, Step};
use std::collections::BTreeSet;

pub fn step(cx: Inputs<'_>, node: &DesiredNode, excluded: &BTreeSet<NodeName>) -> Option<Step> {
    let Inputs { facts, desired, .. } = cx;
    let proxy = facts.node(&node.name).local_proxy.known()?.as_ref();
    let is_needed =
        node.runs_workloads() && (proxy.is_some() || !desired.is_being_removed(&node.name));
    let in_use = || proxy.is_some() && !is_unused(facts, &node.name);
    let members = if is_needed && (desired.node_local || in_use()) {
        let none = BTreeSet::new();
        let wanted = backends(
            facts,
            desired,
            proxy.map_or(&none, |it| &it.members),
            excluded,
        );
        if proxy.is_some_and(|it| it.running && it.current && it.members == wanted) {
            return None;
        }
        Some(wanted)
    } else if proxy.is_some() {
        None
    } else {
        return None;
    };
    let node = node.name.clone();
    Some(Step::ConfigureLocalProxy { node, members })
}

/// The control planes that belong to the cluster or have passed their preflight checks, so that no foreign server listens there. Health
/// checks admit each one when it is ready. A node therefore needs no new configuration, and no coordinator, while the cluster forms.
fn backends(
    facts: &Facts,
    desired: &DesiredState,
    present: &BTreeSet<NodeName>,
    excluded: &BTreeSet<NodeName>,
) -> BTreeSet<NodeName> {
    let is_ours = |node: &&DesiredNode| {
        let known = facts.node(&node.name);
        present.contains(&node.name)
            || facts.member(&node.peer_url).is_some()
            || known.is_marked(|it| it.finished || it.preflight == node.markers.preflight)
            // A node's markers are unknown for a moment after each step, and no node is installed before all have been checked.
            || (known.is_unreported() && !facts.formation.is_formed())
    };
    let names = desired.control_planes().filter(is_ours).map(|it| &it.name);
    names.filter(|it| !excluded.contains(it)).cloned().collect()
}

/// Whether the node's files and its kube-proxy are known to use another address. Before the bootstrap there are no API objects to know.
fn is_unused(facts: &Facts, node: &NodeName) -> bool {
    let proxy = Address::local_proxy().to_string();
    let files = facts.node(node).endpoint.known();
    let objects = facts.objects.known().map(|objects| {
        // A kube-proxy pod without a recorded address may have started with the proxy's.
        let pod = objects.proxies.get(node);
        objects.proxy != proxy && pod.is_none_or(|it| !it.is_empty() && *it != proxy)
    });
    files.is_some_and(|it| {
        !it.references
            .iter()
            .any(|it| it.follows && it.value == proxy)
    }) && objects.unwrap_or(facts.bootstrap_node.is_none())
}

/// Whether the node's proxy runs and reaches an API server.
pub fn forwards(facts: &Facts, node: &NodeName) -> bool {
    let proxy = facts.node(node).proxy();
    proxy.is_some_and(|it| it.running && !it.up.is_empty())
}
