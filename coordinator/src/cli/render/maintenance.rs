//! The plans of `quorate node reboot`, `node drain`, `node uncordon` and `node upgrade-agent`.

use super::Show;
use super::plan::Outline;
use crate::text::{Style, Tone, clean};
use quorate_proto::v1::PlanMaintenanceResponse;

impl Show for PlanMaintenanceResponse {
    fn table(&self, style: &Style) -> String {
        let cluster = style.paint(Tone::Strong, clean(&self.cluster));
        Outline {
            heading: match self.cluster.is_empty() {
                true => String::new(),
                false => format!("Plan for {cluster} (revision {})\n", self.revision),
            },
            stages: &self.stages,
            warnings: &self.warnings,
            refusals: &self.refusals,
            nothing_to_do: self.nodes.is_empty(),
            ..Outline::default()
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        self.nodes.clone()
    }
}
