//! Finds Node objects that belong to no node of the cluster file, or to a node that must be reset.

use super::sources::{Sources, fresh_report};
use super::tracker::Tracker;
use quorate_planner::model::{NodeName, Stranger};
use quorate_proto::v1::KubeNode;
use std::collections::{BTreeMap, BTreeSet};

/// From the newest list of Node objects. While nobody lists them nothing is known, and nothing new either.
pub fn observe(sources: &Sources<'_>, tracker: &mut Tracker) -> BTreeMap<NodeName, Stranger> {
    let Some(list) = node_objects(sources) else {
        return BTreeMap::new();
    };
    let of_nobody = |node: &&KubeNode| sources.intent.node(&NodeName(node.name.clone())).is_none();
    let strangers: BTreeMap<NodeName, &KubeNode> = list
        .iter()
        .filter(of_nobody)
        .map(|node| (NodeName(node.name.clone()), node))
        .collect();
    let names: BTreeSet<NodeName> = strangers.keys().cloned().collect();
    tracker.observe_strangers(&names, sources.now);
    let stranger = |name: &NodeName, node: &KubeNode| Stranger {
        ready: node.ready,
        reported: !node.kubelet_version.is_empty(),
        seen_since: tracker.stranger_since(name).unwrap_or(sources.now),
    };
    strangers
        .iter()
        .map(|(name, node)| (name.clone(), stranger(name, node)))
        .collect()
}

/// Nodes that are to be reset, and have a Node object.
pub fn dirty_objects(sources: &Sources<'_>) -> BTreeSet<NodeName> {
    let names = node_objects(sources)
        .into_iter()
        .flatten()
        .map(|it| &it.name);
    let dirty = names.filter(|it| sources.record.dirty.contains(*it));
    dirty.cloned().map(NodeName).collect()
}

/// The newest list that a control plane has told.
fn node_objects<'a>(sources: &Sources<'a>) -> Option<&'a [KubeNode]> {
    let lists = sources.intent.members().filter_map(|node| {
        let agent = sources.agents.get(&node.name.0)?;
        let kube = fresh_report(sources, agent)?.kube.as_ref()?;
        kube.nodes_known.then_some((agent.reported_ms, &kube.nodes))
    });
    let (_, newest) = lists.max_by_key(|(reported_ms, _)| *reported_ms)?;
    Some(newest)
}
