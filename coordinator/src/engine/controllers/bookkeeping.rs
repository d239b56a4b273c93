//! Updates the cluster's record with what the nodes report. Each function returns whether the record changed.

use crate::engine::execute::Context;
use crate::engine::observe::{View, isolation};
use crate::engine::operations::rotation::admit;
use crate::engine::state::ClusterRecord;
use quorate_planner::health::sans;
use quorate_planner::membership::bootstrap;
use quorate_planner::model::{ActiveOperation, Intent, NodeName, Rotation, Stage};
use quorate_planner::operations::rotation;
use quorate_proto::v1::Problem;

/// Updates the record's isolation state and its `dirty` and `may_hold` sets from the nodes' reports.
pub async fn record_nodes(cx: &Context, view: &View) -> Result<bool, Problem> {
    let before = &view.record;
    let isolation = isolation::next(before, &view.intent, &view.agents);
    let mut dirty = before.dirty.clone();
    // Clear the flag before any order goes to the node, so that what the order creates is not reset.
    dirty.retain(|name| !view.facts.is_clean(&NodeName(name.clone())));
    let mut may_hold = before.may_hold.clone();
    // Keep a bootstrap node that has lost its data: other nodes may have joined it since the backup, and it can no longer tell.
    let founder = before.founder.as_ref().filter(|_| before.founded);
    may_hold.retain(|name| {
        let known = view.facts.node(&NodeName(name.clone()));
        founder == Some(name) || !bootstrap::holds_nothing(known)
    });
    if isolation.is_none() && dirty == before.dirty && may_hold == before.may_hold {
        return Ok(false);
    }
    let record = ClusterRecord {
        isolation: isolation.unwrap_or_else(|| before.isolation.clone()),
        dirty,
        may_hold,
        ..ClusterRecord::clone(before)
    };
    cx.commit(view.update(&record)).await?;
    Ok(true)
}

/// Marks the cluster as formed once a control plane has joined.
pub async fn record_formed(cx: &Context, view: &View) -> Result<bool, Problem> {
    if view.record.formed {
        return Ok(false);
    }
    let Some(joiner) = bootstrap::joiner(&view.facts, &view.intent) else {
        return Ok(false);
    };
    let mut record = ClusterRecord::clone(&view.record);
    record.formed = true;
    record.founder.get_or_insert(joiner.0);
    cx.write(view, &record, "formed").await?;
    Ok(true)
}

pub async fn record_caught_up(cx: &Context, view: &View) -> Result<bool, Problem> {
    let mut caught_up = rotation::caught_up(&view.facts, &view.intent);
    caught_up.retain(|node| !serves_dropped_sans(view, node));
    if caught_up.is_empty() {
        return Ok(false);
    }
    let mut record = ClusterRecord::clone(&view.record);
    for node in &caught_up {
        record.behind.remove(&node.0);
        cx.log(view, &node.0, "has caught up with the cluster's endpoint");
    }
    if record.behind.is_empty() {
        // A running repair has its own copy of these names.
        record.gone.clear();
    }
    cx.write(view, &record, "endpoint-caught-up").await?;
    Ok(true)
}

/// Whether this control plane still serves SANs that were dropped while it was unreachable. That may be its only difference.
fn serves_dropped_sans(view: &View, node: &NodeName) -> bool {
    let record = &view.record;
    let member = view.intent.node(node).filter(|it| it.member);
    let Some(member) =
        member.filter(|_| record.active.rotation().is_none() && !record.gone.is_empty())
    else {
        return false;
    };
    let mut dropping = Intent::clone(&view.intent);
    dropping.operation = Some(ActiveOperation::Rotation(Rotation {
        stage: Stage::Drop,
        ..admit::repair_state(record)
    }));
    sans::covers(&view.facts, &dropping, member) == Some(false)
}
