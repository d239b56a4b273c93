//! Ends a removal: revokes the node's certificate and deletes the node from the desired state. Also abandons a removal
//! while the node still serves.

use crate::execute::{LoopState, completion};
use crate::observe::View;
use crate::operations::operation::Effect;
use quorate_planner::membership::restart;
use quorate_planner::model::{ActiveOperation, Decision, Rejoin, Removal, StepKind};
use quorate_planner::operations::removal::can_stay;
use quorate_planner::safety::volumes::has_volumes_to_release;
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;
use quorate_store::{Key, Transaction};

/// Completes the removal once every step is done, or skipped because of `--dead`. Each part is idempotent, because a crash leaves the
/// removal in the record.
pub async fn advance(
    cx: &mut LoopState,
    view: &View,
    removal: &Removal,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if view.operation.is_none() || !decision.is_complete() {
        return Ok(Effect::Unchanged);
    }
    // Record the reset first. A revoked node cannot report that it is clean, so after a crash the removal would wait forever.
    if !removal.reset && !removal.dead {
        let mut reset = removal.clone();
        reset.reset = true;
        let record = view.record.with(ActiveOperation::Removal(reset));
        cx.write(view, &record, "node-let-go").await?;
        return Ok(Effect::Changed);
    }
    let node = removal.node.0.as_str();
    if !removal.identity.is_empty() {
        cx.shared
            .agents
            .revoke(view.ordered_by(), node, &removal.identity)
            .await?;
    }
    // A new machine with the same name must not inherit this one's findings and orders.
    let mut transaction = Transaction::new().delete(Key::finding(&cx.cluster, node));
    for pending in view.pending.values().filter(|it| it.on == node) {
        transaction = transaction.delete(Key::order(&cx.cluster, &pending.order.id));
    }
    cx.commit(transaction).await?;
    cx.failures
        .retain(|failure| failure.subject != removal.node);
    let mut record = without_node(view.record.idle(), removal);
    match may_have_stale_labels(view, removal) {
        true => record
            .removed_at_revision
            .insert(node.to_owned(), record.revision),
        false => record.removed_at_revision.remove(node),
    };
    cx.log(
        view,
        node,
        if removal.rejoin.is_some() {
            "joins again"
        } else {
            "was removed from the cluster"
        },
    );
    if removal.replacement.is_some() {
        // The operation continues until the replacement has joined.
        cx.write(view, &record, "node-left").await?;
    } else {
        completion::succeed(cx, view, record).await?;
    }
    Ok(Effect::Changed)
}

/// Records a step that cannot be undone before it is ordered, because a cancel or a failure may come before its result. Returns whether
/// the record changed.
pub async fn record_commitment(
    cx: &LoopState,
    view: &View,
    removal: &Removal,
    decision: &Decision,
) -> Result<bool, Problem> {
    let starts_release = decision.has_step(StepKind::ReleaseVolumes) && view.may_start_steps();
    let is_releasing =
        starts_release || (removal.is_releasing && has_volumes_to_release(view.inputs(), removal));
    let starts_stop = decision.has_step(StepKind::StopServing) && view.may_start_steps();
    // After the operation has ended, only a node that cannot return to service is reset.
    let may_reset = view.may_start_steps() || (view.operation.is_none() && removal.must_complete());
    let starts_reset = decision.has_step(StepKind::Reset) && may_reset;
    let committed = Removal {
        is_releasing,
        is_stopping: removal.is_stopping || starts_stop,
        is_resetting: removal.is_resetting || starts_reset,
        ..removal.clone()
    };
    if committed == *removal {
        return Ok(false);
    }
    let event = match is_releasing == removal.is_releasing {
        true => "node-teardown",
        false => "volumes-release",
    };
    let record = view.record.with(ActiveOperation::Removal(committed));
    cx.write(view, &record, event).await?;
    Ok(true)
}

/// Ends the removal as failed, and returns the drained node to service.
pub async fn give_up(
    cx: &mut LoopState,
    view: &View,
    removal: &Removal,
    problem: Problem,
) -> Result<Effect, Problem> {
    let mut record = view.record.idle();
    record.update.cordons.nodes.insert(removal.node.0.clone());
    record
        .update
        .cordons
        .unremoved
        .insert(removal.node.0.clone());
    completion::end(cx, view, record, Some(problem)).await?;
    Ok(Effect::Changed)
}

/// Whether another control plane may still record the node as labelled.
fn may_have_stale_labels(view: &View, removal: &Removal) -> bool {
    let mut others = view
        .desired
        .control_planes()
        .filter(|it| it.name != removal.node);
    view.record.spec.has_kubernetes()
        && others.any(|member| {
            let markers = view.facts.node(&member.name).markers.known();
            markers.is_none_or(|it| it.configured.contains_key(&removal.node))
        })
}

/// Removes the node from the desired state. If a machine with the same name replaces it, it stays as a node that has not joined.
fn without_node(mut record: ClusterRecord, removal: &Removal) -> ClusterRecord {
    let node = &removal.node.0;

    record.revision += 1;
    if !removal.reset {
        record.remember_lost(node);
    }
    if removal.replacement.as_ref() != Some(&removal.node) {
        record.spec.nodes.retain(|it| &it.config.name != node);
        if record.bootstrap_node.as_ref() == Some(node) {
            let first = record.spec.etcd_members().next();
            record.bootstrap_node = first.map(|it| it.config.name.clone());
        }
        record.endpoint.retired.remove(node);
    }
    let mut nodes = record.spec.nodes.iter_mut();
    if let Some(kept) = nodes.find(|kept| &kept.config.name == node) {
        if let Some(Rejoin::AtAddress(address)) = &removal.rejoin {
            kept.config.address.clone_from(address);
        } else if removal.rejoin.is_none() {
            // A cloud controller manager would delete a Node with the ID of the earlier machine.
            kept.config.provider_id.clear();
        }
    }
    record.endpoint.missed_rotation.remove(node);
    record.end_adoption_of(node);
    // A Node object that stays keeps its taint, which the controller of dead nodes has yet to remove.
    if !removal.rebuilds_member() {
        record.out_of_service.remove(node);
    }
    record.survivors.remove(node);
    // A machine that was declared dead may have been repaired and enrolled again with its old data.
    match removal.dead && !removal.reset && record.spec.node(node).is_some() {
        true => record.dirty.insert(node.clone()),
        false => record.dirty.remove(node),
    };
    record
}

/// A stopped server that runs again may stay: its removal can be cancelled, and a failed removal is abandoned. Returns whether the
/// record changed.
pub async fn record_restart(
    cx: &LoopState,
    view: &View,
    removal: &Removal,
) -> Result<bool, Problem> {
    let runs_again = restart::is_running_again(&view.facts, &view.desired);
    if !runs_again && !removal.is_stopping {
        return Ok(false);
    }
    let running = Removal {
        stopped: removal.stopped && !runs_again,
        ..removal.clone()
    };
    let record = if !view.is_busy() && can_stay(view.inputs(), &running) {
        view.record.idle()
    } else if running != *removal {
        view.record.with(ActiveOperation::Removal(running))
    } else {
        return Ok(false);
    };
    cx.write(view, &record, "leaving-node-runs-again").await?;
    Ok(true)
}
