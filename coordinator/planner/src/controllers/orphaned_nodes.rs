//! Node objects that belong to no node of the cluster file.
//!
//! One that no kubelet ever updated is deleted after a delay, since nothing ever ran there. Any other is only reported, Ready or not,
//! because the planner cannot see what runs on a silent machine.

use super::limits::MAX_ORDERS_PER_NODE;
use crate::health;
use crate::membership::orphans::Disposition;
use crate::model::{DesiredState, Facts, NodeName, Step, StepKind, Time};

/// The orphaned Node objects, and what happens to each.
pub fn objects<'a>(
    facts: &'a Facts,
    desired: &DesiredState,
    now: Time,
) -> Vec<(&'a NodeName, Disposition)> {
    let orphans = facts
        .orphaned_nodes
        .iter()
        .filter(|(name, _)| desired.node(name).is_none());
    orphans
        .map(|(name, object)| match object.ready || object.reported {
            true => (name, Disposition::Reported),
            false => (name, Disposition::after(object.seen_since, desired, now)),
        })
        .collect()
}

/// Deletes the orphaned Node objects that are due.
pub fn steps(facts: &Facts, desired: &DesiredState, now: Time) -> Vec<Step> {
    let due = objects(facts, desired, now)
        .into_iter()
        .filter(|(_, fate)| fate.is_due());
    let names: Vec<&NodeName> = due
        .map(|(name, _)| name)
        .filter(|name| facts.may_try(StepKind::DeleteNode, name, now))
        .take(MAX_ORDERS_PER_NODE)
        .collect();
    if names.is_empty() || !desired.has_kubernetes() {
        return Vec::new();
    }
    let Some(via) = health::api_control_plane(facts, desired) else {
        return Vec::new();
    };
    let step = |name: &NodeName| Step::DeleteNode {
        node: name.clone(),
        via: via.clone(),
        only_if_unused: true,
    };
    names.into_iter().map(step).collect()
}
