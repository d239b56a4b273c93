//! `quorate operation show`.

use super::operations::took;
use super::{Show, count};
use crate::cli::failure::problem_lines;
use crate::cli::text::units::{duration, rfc3339};
use crate::cli::text::{Column, Grid, Item, Look, Tone, clean};
use quorate_proto::v1::{OperationStep, ShowOperationResponse};
use std::time::Duration;

const COLUMNS: &[Column] = &[
    Column::new("STARTED"),
    Column::new("TOOK"),
    Column::new("NODE"),
    Column::new("OUTCOME"),
    Column::new("TRY"),
    Column::text("STEP"),
    Column::wide("ACTION"),
    Column::wide("RAN ON"),
    Column::wide("ORDER"),
];

impl Show for ShowOperationResponse {
    fn table(&self, look: &Look) -> String {
        let operation = self.operation.clone().unwrap_or_default();
        let state = look.paint(Tone::of_state(&operation.state), clean(&operation.state));
        let mut out = format!(
            "Operation {}: {} of {}\n  state:   {state}\n  started: {} by {}\n  took:    {}\n",
            clean(&operation.id),
            clean(&operation.kind),
            clean(&operation.cluster),
            rfc3339(operation.started_unix_ms),
            clean(&operation.ordered_by),
            took(&operation, look.now_ms),
        );
        if let Some(problem) = &operation.problem {
            out.push_str("  problem: ");
            out.push_str(&problem_lines(problem, "    ", look));
        }
        out.push('\n');
        out.push_str(&steps(&self.steps, look));
        if self.omitted_steps > 0 {
            let omitted = count(self.omitted_steps as usize, "step is", "steps are");
            out.push_str(&format!("{omitted} not shown.\n"));
        }
        out + &failures(&self.steps, look)
    }

    fn names(&self) -> Vec<String> {
        self.operation.iter().map(|it| it.id.clone()).collect()
    }
}

fn steps(steps: &[OperationStep], look: &Look) -> String {
    if steps.is_empty() {
        return "No steps are recorded.\n".to_owned();
    }
    let mut grid = Grid::new(COLUMNS);
    for step in steps {
        let end = match step.finished_unix_ms {
            0 => look.now_ms,
            end => end,
        };
        let ms = u64::try_from(end.saturating_sub(step.started_unix_ms)).unwrap_or_default();
        // Earlier releases did not record times.
        let (started, took) = match step.started_unix_ms {
            0 => (String::new(), String::new()),
            start => (rfc3339(start), duration(Duration::from_millis(ms))),
        };
        grid.row([
            started.into(),
            took.into(),
            (&step.node).into(),
            Item::state(&step.outcome),
            step.attempt.to_string().into(),
            (&step.description).into(),
            (&step.action).into(),
            (&step.ran_on).into(),
            (&step.order).into(),
        ]);
    }
    grid.render(look)
}

fn failures(steps: &[OperationStep], look: &Look) -> String {
    let mut out = String::new();
    for step in steps {
        let Some(problem) = &step.problem else {
            continue;
        };
        if out.is_empty() {
            out.push_str(&format!("\n{}\n", look.paint(Tone::Strong, "Failed tries")));
        }
        out.push_str(&format!(
            "  {}: {}, try {}\n    {}",
            clean(&step.node),
            clean(&step.description),
            step.attempt,
            problem_lines(problem, "      ", look)
        ));
    }
    out
}
