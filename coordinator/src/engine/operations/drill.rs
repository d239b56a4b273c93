//! `quorate drill`: takes one part of a live cluster down for a limited time, while another node measures what clients
//! notice.

pub mod admit;
mod advance;
pub mod describe;
#[cfg(test)]
mod tests;
mod volume;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use super::refusals::busy;
use crate::engine::execute::LoopState;
use crate::engine::observe::View;
use crate::engine::state::{ClusterRecord, OrderRecord};
use quorate_planner::model::{ActiveOperation, Decision, Drill, StepKind};
use quorate_proto::v1::Problem;

#[tonic::async_trait]
impl Operation for Drill {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let id = record.operation.as_deref().unwrap_or_default();
        let problem = busy(record, &format!("a drill is running on {}", self.node));
        Some(problem.next(format!("quorate operation watch {id}, then retry")))
    }

    fn cancel_refusal(&self, cluster: &str) -> Option<CancelRefusal> {
        let node = &self.node;
        Some(CancelRefusal {
            cause: format!("the drill on {node} ends automatically and restores what it took down"),
            next: format!("quorate status {cluster}"),
        })
    }

    fn yields_to_recovery(&self) -> bool {
        false
    }

    fn has_progress_deadline(&self) -> bool {
        false
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        OnFailure::Keep
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        advance::advance(cx, view, self, decision).await
    }

    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let mut drill = self.clone();
        drill.measured |= order.step == StepKind::Measure;
        drill.returned |= order.step == StepKind::TakeDown;
        Some(ActiveOperation::Drill(drill))
    }

    /// A measurement reports progress only after a write has been answered. From then on the part may be taken down.
    fn after_progress(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let mut drill = self.clone();
        drill.answered |= order.step == StepKind::Measure;
        Some(ActiveOperation::Drill(drill))
    }

    fn shows_waits(&self) -> bool {
        false
    }
}
