//! The plan of `quorate certificates rotate`.

use super::Show;
use super::plan::Outline;
use quorate_proto::v1::PlanKeyRotationResponse;
use quorate_text::{Style, clean};

impl Show for PlanKeyRotationResponse {
    fn table(&self, style: &Style) -> String {
        let cluster = style.strong(&self.cluster);
        let plan = Outline {
            heading: match self.cluster.is_empty() {
                true => String::new(),
                false => format!(
                    "Plan for {cluster} (revision {}): {}\n",
                    self.revision,
                    clean(&self.keys.join(", "))
                ),
            },
            nothing_to_do: self.nothing_to_do,
            ..Outline::of(&self.stages, &self.warnings, &self.refusals)
        };
        match next_steps(self) {
            steps if steps.is_empty() || !self.refusals.is_empty() => plan.text(style),
            steps => format!("{}\n{steps}", plan.text(style)),
        }
    }

    fn names(&self) -> Vec<String> {
        self.keys.clone()
    }
}

/// What the operator has to do before the old keys are refused.
pub fn next_steps(plan: &PlanKeyRotationResponse) -> String {
    let mut text = String::new();
    if !plan.outside.is_empty() {
        text += if plan.pauses {
            "While the rotation is paused, outside the cluster:\n"
        } else {
            "Outside the cluster:\n"
        };
        text.extend(plan.outside.iter().map(|it| format!("  - {}\n", clean(it))));
    }
    if plan.pauses {
        let command = format!(
            "quorate certificates rotate --cluster {}",
            clean(&plan.cluster)
        );
        text += &format!(
            "To complete it:  {command} --complete\nTo roll it back: {command} --rollback\n"
        );
    }
    text
}
