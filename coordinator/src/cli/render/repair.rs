//! The plan of `quorate repair`.

use super::plan::Outline;
use super::{Show, check};
use crate::text::{Style, Tone, clean};
use quorate_proto::v1::{PlanRepairResponse, Problem};

impl Show for PlanRepairResponse {
    fn table(&self, style: &Style) -> String {
        let cluster = style.paint(Tone::Strong, clean(&self.cluster));
        let plan = Outline {
            heading: match self.cluster.is_empty() {
                true => String::new(),
                false => format!("Plan for {cluster} (revision {})\n", self.revision),
            },
            stages: &self.stages,
            warnings: &self.warnings,
            refusals: &self.refusals,
            nothing_to_do: self.cures.is_empty(),
            ..Outline::default()
        }
        .text(style);
        // Many are consequences of those that have a cure, so their causes and next steps would hide the plan.
        let mut uncured = self.uncured.clone();
        for problem in uncured
            .iter_mut()
            .filter_map(|it| it.finding.as_mut()?.problem.as_mut())
        {
            *problem = Problem {
                what: std::mem::take(&mut problem.what),
                ..Problem::default()
            };
        }
        match uncured.is_empty() {
            true => plan,
            false => format!(
                "{plan}\nFindings without a cure, which `quorate check` explains:\n{}",
                check::section(&Vec::from_iter(&uncured), style)
            ),
        }
    }

    fn names(&self) -> Vec<String> {
        self.cures
            .iter()
            .map(|it| format!("{}/{}", it.node, it.cure))
            .collect()
    }
}
