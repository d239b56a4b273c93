//! The operations on the coordinators themselves, and the upgrade of agents. They belong to no cluster, so they have their own facts and steps.

pub mod agents;
mod ca_rotation;
mod change;
mod model;
mod upgrade;

pub use ca_rotation::{ca_refusal, chores as ca_chores};
pub use change::is_withdrawing;
pub use model::*;

/// The only place that dispatches on the kind of operation.
fn active(facts: &CoordinatorFacts) -> &dyn CoordinatorOperation {
    match &facts.request {
        None | Some(Request::Change) => &change::Change,
        Some(Request::RotateCa) => &ca_rotation::CaRotation,
        Some(Request::Upgrade(_)) => &upgrade::Upgrade,
        Some(Request::UpgradeAgents { .. }) => &agents::UpgradeAgents,
    }
}

/// A change of the members goes before any other operation, because a machine may be revoked at any time.
pub fn next(facts: &CoordinatorFacts) -> CoordinatorDecision {
    let change = change::Change.next(facts);
    let requested = active(facts).next(facts);
    let mut decision = if change.is_done || requested.is_done {
        requested
    } else {
        change
    };
    decision.steps.extend(change::clean_ups(facts));
    decision.steps.extend(ca_chores(facts));
    decision.steps.extend(agents::steps(facts));
    decision
}

pub fn cancel_refusal(facts: &CoordinatorFacts) -> Option<&'static str> {
    active(facts).cancel_refusal(facts)
}
