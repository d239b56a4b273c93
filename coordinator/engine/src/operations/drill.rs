//! `quorate drill`: takes one part of a live cluster down for a limited time, while another node measures what clients
//! notice.

pub mod admit;
pub mod describe;
#[cfg(test)]
mod tests;
mod volume;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use super::refusals::busy;
use crate::execute::{LoopState, completion};
use crate::observe::View;
use quorate_planner::model::{ActiveOperation, Decision, Drill, DrillTarget, StepKind};
use quorate_proto::v1::{Code, Problem};
use quorate_state::{ClusterRecord, OrderRecord};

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

    /// Ends a drill, and decides whether it has passed.
    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if !decision.is_complete() {
            return Ok(Effect::Unchanged);
        }
        let record = view.record.idle();
        if view.operation.is_none() {
            cx.write(view, &record, "drill-over").await?;
            return Ok(Effect::Changed);
        }
        let problem = failure(cx, view, self, decision);
        completion::end(cx, view, record, problem).await?;
        Ok(Effect::Changed)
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

fn failure(cx: &LoopState, view: &View, drill: &Drill, decision: &Decision) -> Option<Problem> {
    let name = &view.record.name;
    // A part that did not come back is more important than a failed measurement.
    let failure_of = |kind| cx.failures.iter().find(|it| it.kind == kind);
    let failure = failure_of(StepKind::TakeDown).or_else(|| failure_of(StepKind::Measure));
    if let Some(failure) = failure {
        return Some(
            Problem::new(Code::DrillFailed, failure.last_error.clone())
                .at(drill.node.0.clone())
                .next(format!("quorate status {name}; quorate check {name}")),
        );
    }
    if !drill.measured {
        let waits: Vec<String> = decision.waits.iter().map(ToString::to_string).collect();
        return Some(
            Problem::new(
                Code::RefusedUnwell,
                "the drill did not start, and nothing was taken down",
            )
            .at(name.clone())
            .because(waits.join("; "))
            .next(format!("quorate status {name}")),
        );
    }
    let measured = view.operation.as_ref()?.measured.as_ref()?;
    (measured.lost > 0).then(|| {
        Problem::new(
            Code::DrillLost,
            format!(
                "{} of {} acknowledged writes were lost",
                measured.lost, measured.writes
            ),
        )
        .at(name.clone())
        .because(match drill.part == DrillTarget::Volume {
            true => "the storage acknowledged a flush before another node could read the data",
            false => {
                "an etcd member acknowledged writes before they reached its disk; check its storage"
            }
        })
        .next(format!("quorate check {name}"))
    })
}
