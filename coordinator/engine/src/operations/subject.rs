//! Names what an operation is started for, so that the lists and the audit log can be searched for it.

use crate::observe::Observation;
use crate::shared::Shared;
use quorate_planner::model::{ActiveOperation, ClaimUid};
use quorate_state::{ClusterRecord, OperationKind};
use quorate_text::names::at_most;
use std::collections::BTreeSet;

/// The subject is stored with the operation and in several audit entries, and a reboot may be of thousands of nodes.
const MAX_NAMED: usize = 20;

/// `record` is the cluster as the operation begins. The subject is empty if the operation is about the whole cluster.
pub fn of(shared: &Shared, kind: &OperationKind, record: &ClusterRecord) -> String {
    let names = match record.active.current() {
        _ if *kind == OperationKind::Apply => BTreeSet::new(),
        _ if *kind == OperationKind::NodeJoin => joining(shared, record),
        _ if *kind == OperationKind::NodeUpdate => record.update.run.only.clone(),
        Some(active) => of_active(shared, record, active),
        None => BTreeSet::new(),
    };
    let names = Vec::from_iter(names.into_iter().filter(|name| !name.is_empty()));
    at_most(MAX_NAMED, &names)
}

fn joining(shared: &Shared, record: &ClusterRecord) -> BTreeSet<String> {
    let placed = shared.node_placements();
    let names = record.spec.nodes.iter().map(|node| &node.config.name);
    names
        .filter(|name| !placed.contains_key(*name))
        .cloned()
        .collect()
}

fn of_active(
    shared: &Shared,
    record: &ClusterRecord,
    active: &ActiveOperation,
) -> BTreeSet<String> {
    match active {
        ActiveOperation::Maintenance(it) => {
            let nodes = it.batches.iter().flatten();
            nodes.map(|node| node.name.0.clone()).collect()
        }
        ActiveOperation::Removal(it) => {
            let nodes = it.replacement.iter().chain([&it.node]);
            nodes.map(|node| node.0.clone()).collect()
        }
        ActiveOperation::Repair(it) => {
            let nodes = it.parts.iter().flat_map(|part| part.nodes.keys());
            nodes.map(|node| node.0.clone()).collect()
        }
        ActiveOperation::Renewal(it) => it.nodes.iter().map(|node| node.0.clone()).collect(),
        ActiveOperation::Recovery(it) => [it.node.0.clone()].into(),
        ActiveOperation::Drill(it) => [it.node.0.clone(), it.pod.clone()].into(),
        ActiveOperation::EndpointRotation(it) => [it.target.to_string()].into(),
        ActiveOperation::OrphanRemoval(it) => [format!("member {:x}", it.member)].into(),
        ActiveOperation::VolumeCopy(it) => claims(shared, record, |uid| it.claims.contains(uid)),
        ActiveOperation::VolumeSwitch(it) => claims(shared, record, |uid| {
            it.moves.iter().any(|it| it.claim == *uid)
        }),
        ActiveOperation::Adoption(_)
        | ActiveOperation::Shutdown(_)
        | ActiveOperation::KeyRotation(_) => BTreeSet::new(),
    }
}

fn claims(
    shared: &Shared,
    record: &ClusterRecord,
    is_chosen: impl Fn(&ClaimUid) -> bool,
) -> BTreeSet<String> {
    let seen = Observation::of(shared, record).ok();
    let all = seen.iter().flat_map(|seen| seen.facts.volumes.claims());
    let chosen = all.filter(|claim| is_chosen(&claim.uid));
    chosen.map(|claim| claim.name.clone()).collect()
}
