//! Keeps the shutdown state after a stop, clears it after a start, and deletes a forgotten cluster.

use crate::engine::execute::{LoopState, completion};
use crate::engine::observe::View;
use crate::engine::operations::operation::Effect;
use crate::engine::state::{ClusterRecord, OperationState};
use crate::store::{Key, Kind, Prefix};
use quorate_planner::model::{Decision, Shutdown, ShutdownTarget};
use quorate_proto::v1::Problem;

pub async fn advance(
    cx: &mut LoopState,
    view: &View,
    shutdown: &Shutdown,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if !decision.is_complete() {
        return Ok(Effect::Unchanged);
    }
    match (shutdown.wanted, &view.operation) {
        (ShutdownTarget::Forgotten, _) => return forget(cx, view).await,
        (ShutdownTarget::Stopped, None) => return Ok(Effect::Unchanged),
        (ShutdownTarget::Stopped, Some(_)) => {
            cx.log(view, "", "the cluster is stopped");
            completion::succeed(cx, view, ClusterRecord::clone(&view.record)).await?;
        }
        (ShutdownTarget::Running, operation) => {
            cx.failures.clear();
            cx.log(view, "", "the cluster is running again");
            let record = view.record.idle();
            match operation {
                Some(_) => completion::succeed(cx, view, record).await?,
                None => cx.write(view, &record, "cluster-started").await?,
            }
        }
    }
    Ok(Effect::Changed)
}

/// Deletes the cluster from the store. Its operations and the audit log are kept.
async fn forget(cx: &mut LoopState, view: &View) -> Result<Effect, Problem> {
    let name = &cx.cluster;
    let ended = completion::ended(cx, view, OperationState::Done);
    let detail = format!("{name}, which had the id {}", view.record.id);
    let mut transaction = (cx.shared.without_work(name, view.if_unchanged())?)
        .delete(Key::cluster(name))
        .delete(Key::source(name))
        .delete_all(Prefix::under(Kind::Source, &[name]))
        .audit(view.ordered_by(), "cluster-forgotten", detail);
    if let Some(operation) = &ended {
        transaction = transaction.put(Key::operation(&operation.id), operation);
    }
    cx.commit(transaction).await?;
    cx.pacer.release(&cx.shared, |_| true);
    if let Some(operation) = &ended {
        cx.log(view, "", "the cluster is forgotten");
        completion::report_end(cx, operation);
    }
    // A new cluster with the same name can be created at any time.
    cx.shared.timers.remove(&cx.cluster);
    cx.shared.storage.remove(&cx.cluster);
    cx.shared.snapshot_failures.remove(&cx.cluster);
    cx.shared.backups.remove(&cx.cluster);
    cx.shared.agendas.remove(&cx.cluster);
    Ok(Effect::ClusterDeleted)
}
