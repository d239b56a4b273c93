//! Ends a drill, and decides whether it has passed.

use crate::engine::execute::{Context, completion};
use crate::engine::observe::View;
use crate::engine::operations::operation::Effect;
use crate::engine::state::OperationState;
use quorate_planner::model::{Decision, Drill, StepKind};
use quorate_proto::v1::Problem;

pub async fn advance(
    cx: &mut Context,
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
    let state = match problem {
        None => OperationState::Done,
        Some(_) => OperationState::Failed,
    };
    completion::end(cx, view, record, state, problem).await?;
    Ok(Effect::Changed)
}

fn failure(cx: &Context, view: &View, drill: &Drill, decision: &Decision) -> Option<Problem> {
    let name = &view.record.name;
    // That something did not come back matters more than what was not measured.
    let trouble = |kind| cx.troubles.iter().find(|it| it.kind == kind);
    let trouble = trouble(StepKind::TakeDown).or_else(|| trouble(StepKind::Measure));
    if let Some(trouble) = trouble {
        return Some(
            Problem::new("drill-failed", trouble.last_error.clone())
                .at(drill.node.0.clone())
                .next(format!("quorate status {name}; quorate check {name}")),
        );
    }
    if !drill.measured {
        let waits: Vec<String> = decision.waits.iter().map(ToString::to_string).collect();
        return Some(
            Problem::new("refused-unwell", "nothing was taken down")
                .at(name.clone())
                .because(waits.join("; "))
                .next(format!("quorate status {name}")),
        );
    }
    let measured = view.operation.as_ref()?.measured.as_ref()?;
    (measured.lost > 0).then(|| {
        Problem::new(
            "drill-lost",
            format!(
                "{} of {} acknowledged writes are not there",
                measured.lost, measured.writes
            ),
        )
        .at(name.clone())
        .because("a member that acknowledges before its disk has it: look at its storage")
        .next(format!("quorate check {name}"))
    })
}
