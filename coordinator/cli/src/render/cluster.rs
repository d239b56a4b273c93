//! The plans of `quorate cluster stop`, `start` and `forget`.

use super::Show;
use super::plan::{Outline, nodes};
use quorate_proto::v1::PlanPowerResponse;
use quorate_text::Style;

impl Show for PlanPowerResponse {
    fn table(&self, style: &Style) -> String {
        let cluster = style.strong(&self.cluster);
        if self.nothing_to_do {
            let state = if self.on { "running" } else { "stopped" };
            return format!("{cluster} is already {state}.\n");
        }
        let verb = match (self.forget, self.on) {
            (true, _) => "forget",
            (false, true) => "start",
            (false, false) => "stop",
        };
        Outline {
            heading: format!("Plan to {verb} {cluster} (revision {})\n", self.revision),
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}
