//! Ends a drill, and decides whether it has passed.

use crate::engine::execute::{LoopState, completion};
use crate::engine::observe::View;
use crate::engine::operations::operation::Effect;
use quorate_planner::model::{Decision, Drill, DrillTarget, StepKind};
use quorate_proto::v1::{Code, Problem};

pub async fn advance(
    cx: &mut LoopState,
    view: &View,
    drill: &Drill,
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
    let problem = failure(cx, view, drill, decision);
    completion::end(cx, view, record, problem).await?;
    Ok(Effect::Changed)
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
