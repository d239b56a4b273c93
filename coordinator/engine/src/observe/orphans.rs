//! Finds Node objects that belong to no node of the cluster file.

use super::sources::{Sources, kube_views};
use super::tracker::Tracker;
use quorate_planner::model::{NodeName, OrphanedNode};
use quorate_proto::v1::KubeNode;
use std::collections::BTreeMap;

/// Uses the newest list of Node objects. Returns nothing while no control plane lists them.
pub fn observe(sources: &Sources<'_>, tracker: &mut Tracker) -> BTreeMap<NodeName, OrphanedNode> {
    let Some(list) = node_objects(sources) else {
        return BTreeMap::new();
    };
    let is_orphan = |node: &&KubeNode| sources.desired.node(&NodeName(node.name.clone())).is_none();
    let orphan = |node: &KubeNode| {
        let name = NodeName(node.name.clone());
        let earlier = tracker.orphans.get(&name);
        let orphan = OrphanedNode {
            ready: node.ready,
            reported: !node.kubelet_version.is_empty(),
            seen_since: earlier.map_or(sources.now, |it| it.seen_since),
        };
        (name, orphan)
    };
    tracker.orphans = list.iter().filter(is_orphan).map(orphan).collect();
    tracker.orphans.clone()
}

/// The newest list of Node objects that a control plane has reported.
fn node_objects<'a>(sources: &Sources<'a>) -> Option<&'a [KubeNode]> {
    let views = kube_views(sources).into_iter();
    let lists = views.filter(|(_, kube)| kube.nodes_known);
    let (_, newest) = lists.max_by_key(|(agent, _)| agent.reported_ms)?;
    Some(&newest.nodes)
}
