//! Moves the nodes of a running cluster to their local proxies, or back to the endpoint. It is a part of an apply, and makes the same
//! steps as a rotation. Both addresses keep working throughout, and the controller removes a proxy once nothing uses it.

use super::{Operation, Planned, endpoint_rotation};
use crate::model::{Decision, Inputs, Outcome, Step, StepKind};

pub struct Switch;

impl Operation for Switch {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = endpoint_rotation::update_nodes(cx);
        decision.steps.retain(|step| {
            let (on, _) = step.nodes();
            cx.can_start(step) && !(step.kind().properties().occupies_node && cx.facts.busy(on))
        });
        decision
    }

    /// Add-ons may be unable to start until kube-proxy has moved, and the wait for them would hold up the node's other orders.
    fn allows_step(&self, cx: Inputs<'_>, step: &Step) -> bool {
        step.kind() != StepKind::ApplyManifests || endpoint_rotation::update_nodes(cx).is_idle()
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        let pending = !endpoint_rotation::update_nodes(cx).is_idle();
        pending.then(|| planned.certificate_outcome(cx))
    }
}
