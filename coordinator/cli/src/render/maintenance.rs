//! The plans of `quorate node reboot`, `node drain`, `node uncordon` and `node upgrade-agent`.

use super::Show;
use super::plan::{Outline, heading};
use quorate_proto::v1::PlanMaintenanceResponse;
use quorate_text::Style;

impl Show for PlanMaintenanceResponse {
    fn table(&self, style: &Style) -> String {
        Outline {
            heading: heading(&self.cluster, self.revision, style),
            nothing_to_do: self.nodes.is_empty(),
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        self.nodes.clone()
    }
}
