//! `quorate node reboot`, `node patch`, `node drain` and `node uncordon`.

pub mod admit;
pub mod describe;
#[cfg(test)]
mod tests;

use super::operation::{Effect, OnFailure, Operation, finish_if_complete};
use super::refusals::retry_later;
use crate::execute::{LoopState, completion, storage};
use crate::observe::View;
use quorate_planner::model::{
    ActiveOperation, Decision, MaintainedNode, Maintenance, MaintenanceStage, NodeMaintenance,
    StepKind,
};
use quorate_planner::operations::maintenance::{left_cordons, refused_after_drain};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OrderRecord};

#[tonic::async_trait]
impl Operation for NodeMaintenance {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let what = match self.action {
            Maintenance::Reboot => "nodes are being rebooted",
            Maintenance::Patch => "nodes are being patched",
            Maintenance::Drain => "nodes are being drained",
            Maintenance::Uncordon => "nodes are being uncordoned",
            Maintenance::UpgradeAgent => "agents are being upgraded",
        };
        Some(retry_later(record, what))
    }

    fn on_failure(&self, view: &View) -> OnFailure {
        OnFailure::DiscardWithCordons(left_cordons(self, view.inputs()))
    }

    /// A failure ends a maintenance for good.
    fn retry_advice(&self) -> Option<&'static str> {
        Some("fix the cause, then run the command again")
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if view.operation.is_some()
            && let Some((node, reason)) = refused_after_drain(self, &view.facts)
        {
            let mut record = view.record.idle();
            record.update.cordons.nodes.insert(node.0.clone());
            let problem = storage::refused_after_drain(node, reason);
            completion::end(cx, view, record, Some(problem)).await?;
            return Ok(Effect::Changed);
        }
        if decision.is_complete() && view.operation.is_some() && self.is_window_over(view.now) {
            let mut record = view.record.idle();
            let left = self
                .batches
                .iter()
                .flatten()
                .filter(|it| it.stage < MaintenanceStage::Patched);
            record.upkeep.unpatched = left.map(|it| it.name.0.clone()).collect();
            completion::succeed(cx, view, record).await?;
            return Ok(Effect::Changed);
        }
        if self.batches.len() <= 1 {
            return finish_if_complete(cx, view, decision).await;
        }
        if !decision.is_complete() || !view.may_start_steps() {
            return Ok(Effect::Unchanged);
        }
        let mut rest = self.clone();
        rest.batches.remove(0);
        let record = view.record.with(ActiveOperation::Maintenance(rest));
        cx.write(view, &record, "maintenance-batch-done").await?;
        Ok(Effect::Changed)
    }

    /// A boot from before the updates does not count as their reboot.
    async fn before_round(&self, cx: &mut LoopState, view: &View) -> Result<bool, Problem> {
        let boot_id = |node: &MaintainedNode| view.facts.node(&node.name).boot_id.known();
        let has_booted = |node: &MaintainedNode| {
            node.stage < MaintenanceStage::Patched
                && boot_id(node).is_some_and(|it| *it != node.boot_id)
        };
        if self.action != Maintenance::Patch || !self.current().iter().any(has_booted) {
            return Ok(false);
        }
        let mut updated = self.clone();
        for node in updated
            .batches
            .iter_mut()
            .flatten()
            .filter(|it| has_booted(it))
        {
            node.boot_id = boot_id(node).cloned().unwrap_or_default();
        }
        cx.write(
            view,
            &view.record.with(ActiveOperation::Maintenance(updated)),
            "maintenance-node-booted",
        )
        .await?;
        Ok(true)
    }

    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let stages = [
            (StepKind::Drain, MaintenanceStage::Drained),
            (StepKind::DownloadPatches, MaintenanceStage::Downloaded),
            (StepKind::InstallPatches, MaintenanceStage::Patched),
            (StepKind::Reboot, MaintenanceStage::Rebooting),
            (StepKind::Uncordon, MaintenanceStage::Uncordoned),
        ];
        let (_, stage) = stages.into_iter().find(|(step, _)| *step == order.step)?;
        let mut updated = self.clone();
        let node = updated
            .batches
            .first_mut()?
            .iter_mut()
            .find(|it| it.name.0 == order.subject)?;
        node.stage = node.stage.max(stage);
        Some(ActiveOperation::Maintenance(updated))
    }
}
