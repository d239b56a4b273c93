//! Ceph and the fragile workloads, which one control plane reports.

use super::pace::recent_views;
use crate::agents::AgentStates;
use quorate_planner::controllers::dead;
use quorate_planner::model::{DesiredState, Facts, NodeName, Observed, Time};
use quorate_planner::safety::availability::layout::{Group, Part};
use quorate_planner::safety::quorum;
use quorate_proto::v1::{
    CephNode, CephView, Code, FragileWorkloads, Fragility, Problem, StorageView, StorageWatch,
};
use quorate_spec::Spec;
use quorate_spec::storage::Storage;
use quorate_text::names::at_most;
use std::collections::{BTreeMap, BTreeSet};

const MAX_NAMES: usize = 5;

/// The control plane to ask, and what for.
pub fn watch<'a>(
    spec: &Spec,
    facts: &Facts,
    desired: &'a DesiredState,
) -> Option<(&'a NodeName, StorageWatch)> {
    let can = |name: &&NodeName| {
        let known = facts.node(name);
        known.connected && !known.is_other_version && !known.api_ready.is(&false)
    };
    let node = desired
        .control_planes()
        .map(|it| &it.name)
        .find(can)
        .filter(|_| desired.has_kubernetes())?;
    Some((
        node,
        StorageWatch {
            rook_namespace: rook_namespace(spec).unwrap_or_default().to_owned(),
        },
    ))
}

fn rook_namespace(spec: &Spec) -> Option<&str> {
    spec.storage.as_ref().and_then(Storage::rook_namespace)
}

pub fn view<'a>(spec: &Spec, agents: &'a AgentStates, now: Time) -> Option<&'a StorageView> {
    recent_views(spec, agents, now).find_map(|(_, kube)| kube.storage.as_ref())
}

/// `None` if the cluster file names no Ceph.
pub fn ceph(spec: &Spec, view: Option<&StorageView>) -> Option<CephView> {
    rook_namespace(spec)?;
    let unreported = || CephView {
        health: "unknown".into(),
        problem: Some(
            Problem::new(
                Code::StorageSilent,
                "no control plane has reported on Ceph yet",
            )
            .next("wait a minute"),
        ),
        ..CephView::default()
    };
    Some(
        view.and_then(|it| it.ceph.clone())
            .unwrap_or_else(unreported),
    )
}

/// The machines that Ceph's monitors and its data depend on.
pub fn groups(ceph: &CephView) -> Observed<BTreeMap<Part, Group>> {
    if ceph.problem.is_some() {
        return Observed::Unknown;
    }
    let names = |wanted: &dyn Fn(&CephNode) -> bool| -> BTreeSet<NodeName> {
        ceph.nodes
            .iter()
            .filter(|it| wanted(it))
            .map(|it| NodeName(it.name.clone()))
            .collect()
    };
    // `vital` are the machines that count if none can be spared.
    let group = |spare: Option<usize>, all: BTreeSet<NodeName>, vital: BTreeSet<NodeName>| {
        let up = if spare == Some(0) { vital } else { all };
        Group {
            needed: spare.map_or(up.len() + 1, |it| up.len().saturating_sub(it)),
            up,
        }
    };
    let voting = |node: &CephNode| node.monitors.iter().filter(|it| it.up).count();
    let mut votes = Vec::from_iter(ceph.nodes.iter().map(voting));
    votes.sort_unstable();
    let extra = votes
        .iter()
        .sum::<usize>()
        .checked_sub(quorum::quorum(ceph.monitors as usize));
    let spare = |extra| {
        (1..=votes.len())
            .take_while(|lost| votes.iter().rev().take(*lost).sum::<usize>() <= extra)
            .count()
    };
    let monitors = group(
        extra.map(spare),
        names(&|it| voting(it) > 0),
        names(&|it| Some(voting(it)) > extra),
    );
    let osds = ceph.spare_nodes.map(|spare| {
        let all = names(&|it| it.osds.iter().any(|it| it.up));
        (
            Part::CephOsds,
            group(spare.try_into().ok(), all, names(&|it| it.vital)),
        )
    });
    Observed::Known(
        osds.into_iter()
            .chain([(Part::CephMonitors, monitors)])
            .collect(),
    )
}

/// What makes the workloads of a problem with this code fragile.
pub fn weakness(code: &str) -> Option<&'static str> {
    let all = [
        (
            Code::FragileLocalVolume,
            "all replicas on a volume that other nodes are not known to reach",
        ),
        (Code::FragileOneNode, "all replicas on one node"),
        (
            Code::FragileAttachedVolume,
            "a volume that waits for its dead node, because deadNodes is off",
        ),
    ];
    let found = all.into_iter().find(|(own, _)| own.as_ref() == code);
    found.map(|(_, why)| why)
}

/// Describes the workloads that the loss of one node would take down. A cluster with one workload node gets no such problems, because
/// everything is on that node.
pub fn fragile_workloads(view: Option<&StorageView>, desired: &DesiredState) -> Vec<Problem> {
    let describe = |found: &FragileWorkloads| {
        let (code, next) = match found.fragility() {
            Fragility::LocalVolume => (
                Code::FragileLocalVolume,
                "use a volume that other nodes can attach, or let the application replicate; see quorate-stateful(7)",
            ),
            Fragility::OneNode => (
                Code::FragileOneNode,
                "add a topology spread constraint on kubernetes.io/hostname, and restart the pods",
            ),
            Fragility::AttachedVolume if !dead::is_enabled(desired) => (
                Code::FragileAttachedVolume,
                "set `deadNodes: {policy: fence}` in the cluster file, and apply it",
            ),
            Fragility::AttachedVolume | Fragility::Unspecified => return None,
        };
        let why = weakness(code.as_ref())?;
        Some(
            Problem::new(code, format!("{why}: {}", at_most(MAX_NAMES, &found.names)))
                .at(found.names.join(", "))
                .next(next),
        )
    };
    let has_several = desired.workload_nodes().nth(1).is_some();
    view.iter()
        .filter(|_| has_several)
        .flat_map(|it| &it.fragile)
        .filter_map(describe)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::three_control_planes;
    use quorate_planner::model::NodeFacts;
    use quorate_proto::v1::CephDaemon;
    use quorate_state::ClusterRecord;
    use quorate_state::desired::desired_state;

    #[test]
    fn a_control_plane_of_another_version_is_not_asked() {
        let spec = quorate_spec::resolve::valid(&three_control_planes());
        let record = ClusterRecord::new("c".into(), spec);
        let desired = desired_state(&record);
        let mut facts = Facts::default();
        for node in desired.control_planes() {
            let known = NodeFacts {
                connected: true,
                is_other_version: node.name.0 == "n1",
                ..NodeFacts::default()
            };
            facts.nodes.insert(node.name.clone(), known);
        }
        let (asked, _) = watch(&record.spec, &facts, &desired).unwrap();
        assert_eq!(asked.0, "n2");
    }

    #[test]
    fn monitors_that_share_a_node_are_lost_together() {
        for (monitors, per_node, spare, vital) in [
            (3, vec![1, 1, 1, 0], Some(1), 3),
            (3, vec![1, 1, 0], Some(0), 2),
            (3, vec![2, 1], Some(0), 1),
            (5, vec![2, 1, 1, 1], Some(1), 4),
            (3, vec![1], None, 1),
        ] {
            let node = |(at, count)| CephNode {
                name: format!("w{at}"),
                monitors: vec![
                    CephDaemon {
                        up: true,
                        ..CephDaemon::default()
                    };
                    count
                ],
                ..CephNode::default()
            };
            let ceph = CephView {
                monitors,
                nodes: per_node.iter().copied().enumerate().map(node).collect(),
                ..CephView::default()
            };
            let found = groups(&ceph).known().map(|it| {
                (
                    it[&Part::CephMonitors].spare(),
                    it[&Part::CephMonitors].up.len(),
                )
            });
            assert_eq!(found, Some((spare, vital)), "{per_node:?}");
        }
    }
}
