//! `quorate operation show`.

use super::operations::duration_of;
use super::{Show, count};
use crate::cli::failure::problem_lines;
use crate::text::units::{rfc3339, took};
use crate::text::{Cell, Column, Style, Table, Tone, clean};
use quorate_proto::v1::{OperationStep, ShowOperationResponse};

const COLUMNS: &[Column] = &[
    Column::new("STARTED"),
    Column::new("DURATION"),
    Column::new("NODE"),
    Column::new("OUTCOME"),
    Column::new("ATTEMPT"),
    Column::text("STEP"),
    Column::wide("ACTION"),
    Column::wide("RAN ON"),
    Column::wide("ORDER"),
];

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
    let mut table = Table::new(COLUMNS);
    for step in steps {
        // Earlier releases did not record times.
        let (started, duration) = match step.started_unix_ms {
            0 => (String::new(), String::new()),
            start => (
                rfc3339(start),
                took(start, step.finished_unix_ms, style.now_ms),
            ),
        };
        table.row([
            started.into(),
            duration.into(),
            (&step.node).into(),
            Cell::state(&step.outcome),
            step.attempt.to_string().into(),
            (&step.description).into(),
            (&step.action).into(),
            (&step.ran_on).into(),
            (&step.order).into(),
        ]);
    }
    table.render_or("No steps are recorded.", style)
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
