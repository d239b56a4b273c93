//! What `quorate node remove` and `quorate node replace` would do: stages as those of a plan, and what they do to the quorum.

use super::Show;
use super::plan::{Outline, nodes, quorum};
use crate::cli::text::{Look, Tone, clean};
use quorate_proto::v1::PlanRemovalResponse;

impl Show for PlanRemovalResponse {
    fn table(&self, look: &Look) -> String {
        let has_left = !self.successor.is_empty() && !self.names().contains(&self.node);
        // A member that is no node's has no certificate of ours.
        let besides = match self.member {
            0 if !has_left => "; then its certificate is taken back",
            _ => "",
        };
        Outline {
            heading: heading(self, look),
            stages: &self.stages,
            effects: quorum(&self.quorum, look),
            warnings: &self.warnings,
            refusals: &self.refusals,
            besides: besides.to_owned(),
            ..Outline::default()
        }
        .text(look)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}

/// Nothing for a node that no cluster has: the refusal says so.
fn heading(plan: &PlanRemovalResponse, look: &Look) -> String {
    if plan.cluster.is_empty() {
        return String::new();
    }
    let node = look.paint(Tone::Strong, clean(&plan.node));
    let what = match plan.successor.as_str() {
        "" => format!("Removal of {node}"),
        same if same == plan.node => format!("Replacement of {node} by a machine of the same name"),
        new => format!("Replacement of {node} by {}", clean(new)),
    };
    let (cluster, revision) = (clean(&plan.cluster), plan.revision);
    format!("{what}, in {cluster}, now at revision {revision}\n")
}
