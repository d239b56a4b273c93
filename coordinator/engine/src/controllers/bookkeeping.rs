//! Updates the cluster's record with what the nodes report. Each function returns whether the record changed.

use crate::execute::LoopState;
use crate::observe::{View, isolation};
use crate::operations::endpoint_rotation::admit;
use quorate_planner::health::sans;
use quorate_planner::membership::bootstrap;
use quorate_planner::model::{
    ActiveOperation, DesiredState, EndpointRotation, EndpointRotationStage, Formation, NodeName,
    ShutdownTarget, StepKind,
};
use quorate_planner::operations::endpoint_rotation;
use quorate_proto::v1::Problem;
use quorate_state::{COORDINATOR, ClusterRecord, images};
use quorate_store::Kind;

/// Updates the record's isolation state and its `dirty` and `may_hold` sets from the nodes' reports.
pub async fn record_nodes(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let before = &view.record;
    let isolation = isolation::next(before, &view.desired, &view.agents);
    let mut dirty = before.dirty.clone();
    // Clear the flag before any order goes to the node, so that what the order creates is not reset.
    let is_forgotten = before
        .active
        .shutdown()
        .is_some_and(|it| it.wanted == ShutdownTarget::Forgotten);
    dirty.retain(|name| match is_forgotten {
        true => !view.facts.is_untouched(&NodeName(name.clone())),
        false => !view.facts.is_clean(&NodeName(name.clone())),
    });
    let mut may_hold = before.may_hold_data.clone();
    // Keep a bootstrap node that has lost its data: other nodes may have joined it since the backup, and it can no longer tell.
    let bootstrap_node = before
        .bootstrap_node
        .as_ref()
        .filter(|_| before.formation >= Formation::Bootstrapped);
    may_hold.retain(|name| {
        let known = view.facts.node(&NodeName(name.clone()));
        bootstrap_node == Some(name) || !bootstrap::holds_no_data(known)
    });
    if isolation.is_none() && dirty == before.dirty && may_hold == before.may_hold_data {
        return Ok(false);
    }
    let record = ClusterRecord {
        isolation: isolation.unwrap_or_else(|| before.isolation.clone()),
        survivors: &before.survivors & &dirty,
        dirty,
        may_hold_data: may_hold,
        ..ClusterRecord::clone(before)
    };
    let mut transaction = view.update(&record);
    for (node, fencing) in &record.isolation.last {
        if before.isolation.last.get(node) != Some(fencing) {
            let detail = format!("{}: {}", record.name, isolation::describe(node, fencing));
            transaction = transaction.audit(COORDINATOR, "node-fenced", detail);
        }
    }
    cx.commit(transaction).await?;
    Ok(true)
}

/// Marks the cluster as formed once a control plane has joined, even if no result has said so: it may have been lost, or have gone to the
/// coordinator whose backup this one was restored from.
pub async fn record_formed(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let facts = &view.facts;
    let desired = &view.desired;
    let has_finished = |name: &NodeName| {
        facts.node(name).is_marked(|it| it.finished) && !facts.is_running(StepKind::Finish, name)
    };
    let mut control_planes = desired.control_planes().map(|it| &it.name);
    let has_api = desired.has_external_etcd() && control_planes.any(has_finished);
    let stage = if has_api {
        Formation::ApiFormed
    } else {
        Formation::Formed
    };
    if view.record.formation >= stage {
        return Ok(false);
    }
    let joiner = bootstrap::joined_control_plane(facts, desired);
    if joiner.is_none() && !(has_api && view.record.bootstrap_node.is_some()) {
        return Ok(false);
    }
    let mut record = ClusterRecord::clone(&view.record);
    record.formation.reach(stage);
    record.bootstrap_node = record.bootstrap_node.or(joiner.map(|it| it.0));
    cx.write(view, &record, "formed").await?;
    Ok(true)
}

/// Makes the image archives among the artifacts the desired ones. An empty set changes nothing, because the artifact list may be
/// unreadable. `seen` is the store's count of changes to the artifacts at the last comparison.
pub async fn record_images(
    cx: &LoopState,
    view: &View,
    seen: &mut Option<u64>,
) -> Result<bool, Problem> {
    let changes = Some(cx.shared.store.changes(Kind::Artifact));
    if view.is_busy() || *seen == changes {
        return Ok(false);
    }
    let images = images::digest(&view.record.spec, &*cx.shared.artifacts);
    if images.is_empty() || images == view.record.images {
        *seen = changes;
        return Ok(false);
    }
    let record = ClusterRecord {
        images,
        ..ClusterRecord::clone(&view.record)
    };
    cx.write(view, &record, "images-changed").await?;
    Ok(true)
}

pub async fn record_caught_up(cx: &LoopState, view: &View) -> Result<bool, Problem> {
    let mut caught_up = endpoint_rotation::caught_up(&view.facts, &view.desired);
    caught_up.retain(|node| !serves_dropped_sans(view, node));
    if caught_up.is_empty() {
        return Ok(false);
    }
    let mut record = ClusterRecord::clone(&view.record);
    for node in &caught_up {
        record.endpoint.missed_rotation.remove(&node.0);
        cx.log(view, &node.0, "has caught up with the cluster's endpoint");
    }
    if record.endpoint.missed_rotation.is_empty() {
        // A running repair has its own copy of these names.
        record.endpoint.dropped_sans.clear();
    }
    cx.write(view, &record, "endpoint-caught-up").await?;
    Ok(true)
}

/// Whether this control plane still serves SANs that were dropped while it was unreachable. That may be its only difference.
fn serves_dropped_sans(view: &View, node: &NodeName) -> bool {
    let record = &view.record;
    let member = view.desired.node(node).filter(|it| it.control_plane);
    let Some(member) = member.filter(|_| {
        record.active.endpoint_rotation().is_none() && !record.endpoint.dropped_sans.is_empty()
    }) else {
        return false;
    };
    let mut dropping = DesiredState::clone(&view.desired);
    dropping.operation = Some(ActiveOperation::EndpointRotation(EndpointRotation {
        stage: EndpointRotationStage::Drop,
        ..admit::repair_rotation(record)
    }));
    sans::is_current(&view.facts, &dropping, member) == Some(false)
}
