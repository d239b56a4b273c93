//! The interface between the reconcile loop and an operation.

use crate::execute::{LoopState, completion};
use crate::observe::View;
use quorate_planner::model::{ActiveOperation, Decision, LeftCordons};
use quorate_proto::v1::{Health, Problem};
use quorate_state::{ClusterRecord, OrderRecord};

/// Implemented by the state of each [`ActiveOperation`], and by that of an update.
#[tonic::async_trait]
pub trait Operation: Sync {
    /// The error for any other request that would change the cluster. `None` lets a request supersede this operation.
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem>;

    /// Why `quorate operation cancel` is refused. `None` allows it.
    fn cancel_refusal(&self, _cluster: &str) -> Option<CancelRefusal> {
        None
    }

    /// Whether the operation fails when it makes no progress for too long. One without a deadline must limit its own waits, or have a
    /// command that ends it.
    fn has_progress_deadline(&self) -> bool {
        true
    }

    /// What happens to this state when the operation fails or is cancelled.
    fn on_failure(&self, _view: &View) -> OnFailure {
        OnFailure::Discard
    }

    /// The next step after a failure, unless it is the one that [`Self::conflict`] names.
    fn retry_advice(&self) -> Option<&'static str> {
        None
    }

    /// Stores what follows from the planner's decision, and ends the operation when it is complete. This runs in every round, also if
    /// the state has outlived its operation record (`view.operation` is `None`).
    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        finish_if_complete(cx, view, decision).await
    }

    /// Stores what the nodes' reports show, before the planner decides. Returns whether the record changed.
    async fn before_round(&self, _cx: &mut LoopState, _view: &View) -> Result<bool, Problem> {
        Ok(false)
    }

    /// The new state after an order has succeeded, for steps that no report shows. It is stored together with the order's result.
    fn after_step(&self, _order: &OrderRecord) -> Option<ActiveOperation> {
        None
    }

    /// The new state after a running order has reported progress.
    fn after_progress(&self, _order: &OrderRecord) -> Option<ActiveOperation> {
        None
    }

    /// Whether `quorate cluster recover` may replace this operation. An operation that needs a quorum to continue must allow that.
    fn yields_to_recovery(&self) -> bool {
        true
    }

    /// The word that `quorate status` shows in place of the cluster's health.
    fn health(&self, _record: &ClusterRecord) -> Option<Health> {
        None
    }

    /// Whether `quorate status` lists what this operation waits for.
    fn shows_waits(&self) -> bool {
        true
    }
}

pub struct CancelRefusal {
    pub cause: String,
    /// The command that continues or reverses the operation instead.
    pub next: String,
}

pub enum OnFailure {
    /// The state stays in the record and blocks other operations, until an operator continues or reverses it.
    Keep,
    /// The state is removed from the record.
    Discard,
    /// The state is removed, and it has cordoned nodes.
    DiscardWithCordons(LeftCordons),
}

/// What [`Operation::advance`] has written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Unchanged,
    /// The cluster's record changed, so the rest of this round is skipped.
    Changed,
    ClusterDeleted,
}

/// Ends the running operation as done and removes its state, in one transaction. Does nothing until the planner reports it complete.
pub async fn finish_if_complete(
    cx: &mut LoopState,
    view: &View,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if view.operation.is_none() || !decision.is_complete() {
        return Ok(Effect::Unchanged);
    }
    completion::succeed(cx, view, view.record.idle()).await?;
    Ok(Effect::Changed)
}

/// Removes a state that an earlier release left in the record when its operation failed.
pub async fn discard_leftover(cx: &LoopState, view: &View) -> Result<Effect, Problem> {
    cx.write(view, &view.record.idle(), "given-up").await?;
    Ok(Effect::Changed)
}
