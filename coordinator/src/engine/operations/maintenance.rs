//! `quorate node reboot`, `node drain`, `node uncordon` and `node upgrade-agent`.

pub mod admit;
mod agents;
pub mod describe;
#[cfg(test)]
mod tests;

use super::operation::{Effect, OnFailure, Operation, finish_if_complete};
use super::refusals::busy;
use crate::engine::execute::LoopState;
use crate::engine::observe::View;
use crate::engine::state::{ClusterRecord, OrderRecord};
use quorate_planner::model::{
    ActiveOperation, Decision, Maintenance, MaintenanceStage, NodeMaintenance, StepKind,
};
use quorate_proto::v1::Problem;

#[tonic::async_trait]
impl Operation for NodeMaintenance {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let what = match self.action {
            Maintenance::Reboot => "nodes are being rebooted",
            Maintenance::Drain => "nodes are being drained",
            Maintenance::Uncordon => "nodes are being uncordoned",
            Maintenance::UpgradeAgent => "agents are being upgraded",
        };
        Some(busy(record, what).next(format!("quorate status {}, then retry", record.name)))
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        if self.action == Maintenance::UpgradeAgent {
            let hint = "the later nodes keep their agents; if one stays disconnected, see journalctl -u quorate-agent on its machine";
            return OnFailure::DiscardWithHint(hint.to_owned());
        }
        let cordoned = MaintenanceStage::Drained..MaintenanceStage::Uncordoned;
        let nodes = self
            .current()
            .iter()
            .filter(|it| cordoned.contains(&it.stage));
        let names: Vec<&str> = nodes.map(|it| it.name.0.as_str()).collect();
        match self.action == Maintenance::Reboot && !names.is_empty() {
            true => OnFailure::DiscardWithHint(format!(
                "when they are healthy again: quorate node uncordon {}",
                names.join(" ")
            )),
            false => OnFailure::Discard,
        }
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

    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let stages = [
            (StepKind::Drain, MaintenanceStage::Drained),
            (StepKind::Reboot, MaintenanceStage::Rebooting),
            (StepKind::Uncordon, MaintenanceStage::Uncordoned),
            (StepKind::UpgradeAgent, MaintenanceStage::AgentInstalled),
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
