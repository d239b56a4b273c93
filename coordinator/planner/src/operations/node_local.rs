//! Moves the nodes of a running cluster to their local proxies, or back to the endpoint. It is a part of an apply, and makes the same
//! steps as a rotation. Both addresses keep working throughout, and the controller removes a proxy once nothing uses it.

use super::{Operation, Planned, rotation};
use crate::model::{Context, Decision, Outcome};

pub struct Switch;

impl Operation for Switch {
    fn next(&self, cx: Context<'_>) -> Decision {
        let mut decision = rotation::update_nodes(cx);
        decision.steps.retain(|step| {
            let (on, _) = step.nodes();
            cx.can_start(step) && !(step.kind().properties().occupies_node && cx.facts.busy(on))
        });
        decision
    }

    fn is_exclusive(&self) -> bool {
        false
    }

    fn outcome(&self, cx: Context<'_>, planned: Planned<'_>) -> Option<Outcome> {
        let pending = !rotation::update_nodes(cx).is_idle();
        pending.then(|| planned.certificate_outcome(cx))
    }
}
