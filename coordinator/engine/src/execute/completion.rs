//! Ends an operation: stores its outcome and sends its last event.

use super::loop_state::LoopState;
use crate::events::operation::Nodes;
use crate::events::progress::ProgressReporter;
use crate::observe::View;
use crate::shared::Shared;
use quorate_planner::model::{Maintenance, MaintenanceStage, NodeName, StepKind};
use quorate_planner::operations::maintenance::can_take_pods;
use quorate_planner::round;
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OperationRecord, OperationState, history};
use quorate_store::{Key, Transaction};
use std::sync::Arc;

/// Ends the running operation as done, and stores `record` in the same transaction.
pub async fn succeed(
    cx: &mut LoopState,
    view: &View,
    record: ClusterRecord,
) -> Result<(), Problem> {
    end(cx, view, record, None).await
}

/// Like [`succeed`], but the operation has failed if there is a problem.
pub async fn end(
    cx: &mut LoopState,
    view: &View,
    record: ClusterRecord,
    problem: Option<Problem>,
) -> Result<(), Problem> {
    let state = match problem {
        None => OperationState::Done,
        Some(_) => OperationState::Failed,
    };
    let Some(mut operation) = ended(cx, view, state) else {
        return Ok(());
    };
    operation.problem = problem;
    store(cx, view, record, operation).await
}

/// The final record of the running operation, if there is one.
pub fn ended(cx: &LoopState, view: &View, state: OperationState) -> Option<OperationRecord> {
    let mut operation = view.operation.clone()?;
    operation.failures.clone_from(&cx.failures);
    Some(operation.into_finished(state, view.now.0))
}

/// Records what a rollout leaves undone. Unreachable workers follow later, unless it was cancelled or has stopped at another node.
fn end_rollout(record: &mut ClusterRecord, view: &View, state: OperationState) {
    let update = &mut record.update;
    let left = &view.desired.update;
    if update.run.active {
        let is_away = |node: &&NodeName| !view.facts.node(node).connected;
        let only_away = !left.lacks_control_plane() && left.nodes.iter().all(|it| is_away(&it));
        if state == OperationState::Done || (state == OperationState::Failed && only_away) {
            let away = left.nodes.iter().filter(is_away);
            update.behind.extend(away.map(|it| it.0.clone()));
        }
        update.halted |= state != OperationState::Done && left.lacks_control_plane();
    }
    *update = update.restarted();
}

/// Records the nodes that a patch may have broken. One that ends before it installs anything has broken none.
fn end_patch(record: &mut ClusterRecord, view: &View, state: OperationState) {
    let maintenance = view.record.active.maintenance();
    let Some(patch) = maintenance.filter(|patch| patch.action == Maintenance::Patch) else {
        return;
    };
    if state == OperationState::Done {
        // The failed patch has left a node cordoned that was not healthy then, and this one may have had nothing to install on it.
        for name in std::mem::take(&mut record.upkeep.failed_patch) {
            if view.facts.cordoned.contains(&name) && can_take_pods(&view.facts, &name) {
                record.update.cordons.nodes.insert(name.0);
            }
        }
        return;
    }
    // A cancelled window does not go on with other nodes.
    record.upkeep.left_out.clear();
    for node in patch.current() {
        if (MaintenanceStage::Patched..MaintenanceStage::Uncordoned).contains(&node.stage)
            || view.facts.is_running(StepKind::InstallPatches, &node.name)
            || view
                .facts
                .failure(StepKind::InstallPatches, &node.name)
                .is_some()
        {
            record.upkeep.failed_patch.insert(node.name.clone());
        }
    }
}

/// Stores the final record of an operation together with the cluster's record.
pub async fn store(
    cx: &mut LoopState,
    view: &View,
    mut record: ClusterRecord,
    operation: OperationRecord,
) -> Result<(), Problem> {
    record.operation = None;
    end_rollout(&mut record, view, operation.state);
    end_patch(&mut record, view, operation.state);
    let transaction = record_end(view.update(&record), &operation);
    cx.commit(history::prune_operations(&cx.shared.store, transaction)?)
        .await?;
    report_end(cx, &operation);
    // A step that has just failed permanently, or was cancelled, is not retried in the background. The next operation retries it.
    cx.failures.retain(|it| {
        let exhausted = it.kind == StepKind::Finish && it.is_exhausted();
        exhausted || (it.permanent && it.kind.properties().starts_control_plane)
    });
    cx.observer.past.probed.clear();
    cx.observer.past.probe_was_blind = false;
    Ok(())
}

pub fn record_end(transaction: Transaction, operation: &OperationRecord) -> Transaction {
    let detail = format!(
        "{}: {}: {} of {}",
        operation.id,
        operation.state,
        operation.kind,
        operation.place()
    );
    transaction
        .put(Key::operation(&operation.id), operation)
        .audit(&operation.ordered_by, "operation-end", detail)
}

pub fn publish_end(shared: &Shared, operation: &OperationRecord, nodes: Arc<Nodes>) {
    tracing::info!(
        operation = %operation.id,
        cluster = %operation.cluster,
        kind = %operation.kind,
        outcome = %operation.state,
        duration_ms = operation.finished_ms.saturating_sub(operation.started_ms),
        reason = operation.problem.as_ref().map(Problem::reason),
        "operation finished"
    );
    shared.operation_events.state(&operation.info(), nodes);
    shared.operation_events.end(&operation.id);
}

pub fn report_end(cx: &mut LoopState, operation: &OperationRecord) {
    let mut nodes = Arc::default();
    if let Ok(Some(view)) = cx.observe() {
        let round = round::next(&view.facts, &view.desired, view.now);
        nodes = Arc::new(round.progress);
    }
    publish_end(&cx.shared, operation, nodes);
    cx.shared.operation_events.end(&cx.reporter.operation);
    cx.reporter = ProgressReporter::default();
}
