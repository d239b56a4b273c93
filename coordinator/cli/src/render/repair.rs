//! The plan of `quorate repair`.

use super::plan::{Outline, heading};
use super::{Show, check};
use quorate_proto::v1::{PlanRepairResponse, Problem};
use quorate_text::Style;

impl Show for PlanRepairResponse {
    fn table(&self, style: &Style) -> String {
        let plan = Outline {
            heading: heading(&self.cluster, self.revision, style),
            nothing_to_do: self.repairs.is_empty(),
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style);
        // Many are consequences of those that have a repair, so their causes and next steps would hide the plan.
        let mut unrepaired = self.unrepaired.clone();
        for problem in unrepaired
            .iter_mut()
            .filter_map(|it| it.finding.as_mut()?.problem.as_mut())
        {
            *problem = Problem {
                what: std::mem::take(&mut problem.what),
                ..Problem::default()
            };
        }
        match unrepaired.is_empty() {
            true => plan,
            false => format!(
                "{plan}\nquorate cannot repair these findings, which `quorate check` explains:\n{}",
                check::section(&Vec::from_iter(&unrepaired), style)
            ),
        }
    }

    fn names(&self) -> Vec<String> {
        self.repairs
            .iter()
            .map(|it| format!("{}/{}", it.node, it.kind))
            .collect()
    }
}
