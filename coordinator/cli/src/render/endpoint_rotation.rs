//! The plan of `quorate endpoint rotate`.

use super::Show;
use super::plan::{Outline, nodes};
use quorate_proto::v1::{Endpoint, PlanRotationResponse};
use quorate_spec::address::host_port;
use quorate_text::{Style, clean};

impl Show for PlanRotationResponse {
    fn table(&self, style: &Style) -> String {
        Outline {
            heading: heading(self, style),
            nothing_to_do: self.nothing_to_do,
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        nodes(&self.stages)
    }
}

/// Empty for an unknown cluster, which the refusal explains.
fn heading(plan: &PlanRotationResponse, style: &Style) -> String {
    if plan.cluster.is_empty() {
        return String::new();
    }
    format!(
        "Plan to rotate the endpoint of {} (revision {})\n  {}\n",
        style.strong(&plan.cluster),
        plan.revision,
        from_to(plan.from.as_ref(), plan.to.as_ref()),
    )
}

/// `10.0.0.10:6443 → 10.0.0.20:6443`.
pub fn from_to(from: Option<&Endpoint>, to: Option<&Endpoint>) -> String {
    format!("{} → {}", address(from), address(to))
}

pub fn address(endpoint: Option<&Endpoint>) -> String {
    match endpoint {
        Some(endpoint) => clean(&host_port(endpoint)).into_owned(),
        None => "?".to_owned(),
    }
}
