//! `quorate cluster stop`, `quorate cluster start` and `quorate cluster forget`. A stop stays in the cluster's record
//! until the cluster has started again.

pub mod admit;
pub mod describe;
pub mod forget;
#[cfg(test)]
mod tests;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use crate::execute::{LoopState, completion};
use crate::observe::View;
use quorate_planner::model::{Decision, Shutdown, ShutdownTarget};
use quorate_proto::v1::{Code, Health, Problem};
use quorate_state::disclosure::has_application;
use quorate_state::{ClusterRecord, OperationState};
use quorate_store::{Key, Kind, Prefix, Store, Transaction};

#[tonic::async_trait]
impl Operation for Shutdown {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let name = &record.name;
        let (what, next) = match self.wanted {
            ShutdownTarget::Stopped => (
                "the cluster is stopped",
                format!("start it first: quorate cluster start {name}"),
            ),
            ShutdownTarget::Running => (
                "the cluster is being started",
                format!("see its progress: quorate status {name}"),
            ),
            ShutdownTarget::Forgotten => (
                "the cluster is being forgotten",
                format!(
                    "see its progress: quorate status {name}; to continue: quorate cluster forget {name}"
                ),
            ),
        };
        let since = quorate_system::clock::rfc3339(i64::try_from(self.since.0).unwrap_or_default());
        Some(
            Problem::new(Code::RefusedStopped, format!("{what} (since {since})"))
                .at(name.clone())
                .next(next),
        )
    }

    fn cancel_refusal(&self, name: &str) -> Option<CancelRefusal> {
        let (cause, next) = match self.wanted {
            ShutdownTarget::Stopped => (
                "some nodes are already stopped, and stay stopped until the cluster is started",
                format!("quorate cluster start {name}"),
            ),
            ShutdownTarget::Running => (
                "some nodes are already running, and keep running until the cluster is stopped",
                format!("quorate cluster stop {name}"),
            ),
            ShutdownTarget::Forgotten => (
                "forgetting a cluster and resetting its machines cannot be undone",
                format!("to leave the other machines as they are: quorate cluster forget {name}"),
            ),
        };
        let cause = cause.to_owned();
        Some(CancelRefusal { cause, next })
    }

    fn yields_to_recovery(&self) -> bool {
        // A start may never reach a quorum.
        self.wanted == ShutdownTarget::Running
    }

    fn has_progress_deadline(&self) -> bool {
        false
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        OnFailure::Keep
    }

    /// Keeps the shutdown state after a stop, clears it after a start, and deletes a forgotten cluster.
    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if !decision.is_complete() {
            return Ok(Effect::Unchanged);
        }
        match (self.wanted, &view.operation) {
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

    fn health(&self, record: &ClusterRecord) -> Option<Health> {
        Some(match self.wanted {
            ShutdownTarget::Running => Health::Starting,
            ShutdownTarget::Forgotten => Health::BeingForgotten,
            // The cluster stays stopped when its machines are switched off afterwards.
            ShutdownTarget::Stopped if record.operation.is_none() => Health::Stopped,
            ShutdownTarget::Stopped => Health::Stopping,
        })
    }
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
    if has_application(&cx.shared.store, name) {
        let keys = application_keys(&cx.shared.store);
        transaction = keys.fold(transaction, Transaction::delete);
    }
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

/// The application's settings, licence, draft and changes. Two keys describe what outlasts the cluster, and are left out: whose operations
/// hide their causes, and which artifacts installers have brought.
fn application_keys(store: &Store) -> impl Iterator<Item = Key> {
    let kept = [Key::application_cluster(), Key::application_artifacts()];
    let all = store.revisions(&Prefix::all(Kind::Meta)).into_iter();
    all.filter(|(name, _)| name.starts_with("application-"))
        .map(|(name, _)| Key::meta(&name))
        .filter(move |key| !kept.contains(key))
}
