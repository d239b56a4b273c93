//! `quorate operation show`.

use super::operations::duration_of;
use super::{Show, count};
use crate::failure::problem_lines;
use quorate_proto::v1::{OperationStep, ShowOperationResponse};
use quorate_text::units::{rfc3339, took};
use quorate_text::{Cell, Style, Table, Tone, clean};

impl Show for ShowOperationResponse {
    fn table(&self, style: &Style) -> String {
        let operation = self.operation.clone().unwrap_or_default();
        let state = style.paint(Tone::of_state(&operation.state), clean(&operation.state));
        let mut out = format!(
            "Operation {}: {} of {}\n  State:     {state}\n  Started:   {} by {}\n  Duration:  {}\n",
            clean(&operation.id),
            clean(&operation.kind),
            clean(&operation.cluster),
            rfc3339(operation.started_unix_ms),
            clean(&operation.ordered_by),
            duration_of(&operation, style.now_ms),
        );
        if let Some(problem) = &operation.problem {
            out.push_str("  Problem:   ");
            out.push_str(&problem_lines(problem, "    ", style));
        }
        out.push('\n');
        out.push_str(&steps(&self.steps, style));
        if self.omitted_steps > 0 {
            let omitted = count(self.omitted_steps as usize, "step is", "steps are");
            out.push_str(&format!("{omitted} not shown.\n"));
        }
        out + &failures(&self.steps, style)
    }

    fn names(&self) -> Vec<String> {
        self.operation.iter().map(|it| it.id.clone()).collect()
    }
}

fn steps(steps: &[OperationStep], style: &Style) -> String {
    Table::of(steps)
        .column("STARTED", |step| rfc3339(step.started_unix_ms))
        .column("DURATION", |step| match step.started_unix_ms {
            // Earlier releases did not record times.
            0 => String::new(),
            start => took(start, step.finished_unix_ms, style.now_ms),
        })
        .column("NODE", |step| &step.node)
        .column("OUTCOME", |step| Cell::state(&step.outcome))
        .column("ATTEMPT", |step| step.attempt.to_string())
        .text("STEP", |step| &step.description)
        .wide("ACTION", |step| &step.action)
        .wide("RAN ON", |step| &step.ran_on)
        .wide("ORDER", |step| &step.order)
        .render_or("No steps are recorded.", style)
}

fn failures(steps: &[OperationStep], style: &Style) -> String {
    let mut out = String::new();
    for step in steps {
        let Some(problem) = &step.problem else {
            continue;
        };
        if out.is_empty() {
            out.push_str(&format!(
                "\n{}\n",
                style.paint(Tone::Strong, "Failed attempts")
            ));
        }
        out.push_str(&format!(
            "  {}: {}, attempt {}\n    {}",
            clean(&step.node),
            clean(&step.description),
            step.attempt,
            problem_lines(problem, "      ", style)
        ));
    }
    out
}
