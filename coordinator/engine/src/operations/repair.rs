//! `quorate repair`, and the repairs that the coordinator starts by itself.

pub mod admit;
pub mod deleted;
pub mod describe;
mod select;
#[cfg(test)]
mod tests;

use super::operation::{Effect, Operation, finish_if_complete};
use super::refusals::retry_later;
use crate::execute::LoopState;
use crate::observe::View;
use quorate_planner::model::{ActiveOperation, Decision, NodeName, Repair};
use quorate_proto::v1::Problem;
use quorate_proto::v1::order::Action;
use quorate_state::{ClusterRecord, OrderRecord};

#[tonic::async_trait]
impl Operation for Repair {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        Some(retry_later(record, "nodes are being repaired"))
    }

    fn retry_advice(&self) -> Option<&'static str> {
        Some(match self.before_apply {
            true => "fix the cause, then try again",
            false => "fix the cause, then run quorate repair",
        })
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        let is_last = self.parts.len() <= 1 && self.put_back.is_none();
        if is_last && !self.before_apply {
            return finish_if_complete(cx, view, decision).await;
        }
        if !decision.is_complete() || !view.may_start_steps() {
            return Ok(Effect::Unchanged);
        }
        let parts = self.parts.iter().skip(1).cloned().collect();
        let record = match is_last {
            true => view.record.idle(),
            false => view.record.with(ActiveOperation::Repair(Repair {
                parts,
                ..self.clone()
            })),
        };
        cx.write(view, &record, "cure-done").await?;
        Ok(Effect::Changed)
    }

    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let mut updated = self.clone();
        if let Some(Action::ApplyManifests(applied)) = &order.order.action {
            updated.put_back.take_if(|_| applied.put_back.is_some())?;
            return Some(ActiveOperation::Repair(updated));
        }
        let part = updated.parts.first_mut()?;
        let is_ours = matches!(&order.order.action, Some(Action::Repair(it)) if it.kind.parse() == Ok(part.repair.kind()));
        is_ours.then(|| part.repaired.insert(NodeName(order.subject.clone())))?;
        Some(ActiveOperation::Repair(updated))
    }
}
