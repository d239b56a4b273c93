//! The plans of `quorate node remove`, `node replace` and `member remove`.

use super::Show;
use super::plan::{Outline, nodes, quorum};
use quorate_proto::v1::PlanRemovalResponse;
use quorate_text::{Style, clean};

impl Show for PlanRemovalResponse {
    fn table(&self, style: &Style) -> String {
        let already_removed = !self.successor.is_empty() && !self.names().contains(&self.node);
        // An orphaned etcd member has no agent certificate.
        let suffix = match self.member {
            0 if !already_removed => "; the node's certificate is then revoked",
            _ => "",
        };
        Outline {
            heading: heading(self, style),
            effects: quorum(&self.quorum, style),
            suffix: suffix.to_owned(),
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}

/// Empty for a node that is in no cluster, which the refusal explains.
fn heading(plan: &PlanRemovalResponse, style: &Style) -> String {
    if plan.cluster.is_empty() {
        return String::new();
    }
    let node = style.strong(&plan.node);
    let what = match plan.successor.as_str() {
        "" => format!("Plan to remove {node}"),
        same if same == plan.node => {
            format!("Plan to replace {node} with a machine of the same name")
        }
        new => format!("Plan to replace {node} with {}", clean(new)),
    };
    let cluster = clean(&plan.cluster);
    let revision = plan.revision;
    format!("{what} in {cluster} (revision {revision})\n")
}
