//! `quorate certificates rotate`. Each request runs one or two stages as an operation. In between, and after a failure, the rotation
//! waits in the cluster's [`KeysRecord`](quorate_state::records::KeysRecord), and other operations can run.

pub mod admit;
pub mod describe;
#[cfg(test)]
mod tests;

use super::operation::{Effect, OnFailure, Operation, discard_leftover};
use super::refusals::retry_later;
use crate::execute::{LoopState, completion};
use crate::observe::View;
use quorate_planner::model::{
    ActiveOperation, Decision, KeyPart, KeyRotation, KeyStage, LeftCordons, NodeName, StepKind,
};
use quorate_planner::operations::key_rotation;
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OrderRecord};

#[tonic::async_trait]
impl Operation for KeyRotation {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        Some(retry_later(record, "keys are being rotated"))
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        match self
            .todo
            .first()
            .filter(|_| self.part == Some(KeyPart::Pods))
        {
            Some(node) => OnFailure::DiscardWithCordons(LeftCordons {
                lifted: vec![node.clone()],
                kept: Vec::new(),
            }),
            None => OnFailure::Discard,
        }
    }

    fn retry_advice(&self) -> Option<&'static str> {
        Some(match self.stage {
            KeyStage::Trust => {
                "fix the cause, then run quorate certificates rotate again, or add --rollback"
            }
            KeyStage::Sign | KeyStage::Retire => {
                "fix the cause, then run quorate certificates rotate --complete"
            }
            KeyStage::Undo => "fix the cause, then run quorate certificates rotate --rollback",
            KeyStage::CatchUp => "fix the cause; the coordinator tries again in an hour",
        })
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if view.operation.is_none() {
            return discard_leftover(cx, view).await;
        }
        if !decision.is_complete() || !view.may_start_steps() {
            return Ok(Effect::Unchanged);
        }
        let next = key_rotation::following(self, &view.desired, view.now);
        let record = admit::with_rotation(&view.record, next.clone());
        if next.part.is_none() {
            completion::succeed(cx, view, record).await?;
            return Ok(Effect::Changed);
        }
        cx.write(view, &record, "key-rotation").await?;
        if next.stage != self.stage {
            cx.log(view, "", describe::goal(next.stage));
        }
        Ok(Effect::Changed)
    }

    /// The result of an order from before an interruption may arrive late, and says nothing about this stage.
    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let mut updated = self.clone();
        let part = self.part.filter(|_| order.sent_ms >= self.resumed.0)?;
        let node = NodeName(order.subject.clone());
        if order.step == StepKind::Drain {
            updated.drained = Some(node);
        } else {
            (order.step == part.step()).then(|| updated.todo.remove(&node))?;
        }
        Some(ActiveOperation::KeyRotation(updated))
    }
}
