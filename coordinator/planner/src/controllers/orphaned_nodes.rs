//! Node objects that belong to no node of the cluster file.
//!
//! One that no kubelet ever updated is deleted after a delay, since nothing ever ran there. Any other is only reported, Ready or not,
//! because the planner cannot see what runs on a silent machine.

use super::limits::MAX_ORDERS_PER_NODE;
use crate::health;
use crate::membership::orphans::Fate;
use crate::model::{Distribution, Facts, Intent, NodeName, SideStep, Skill, StepKind, Time};

/// Node objects of no node of the file.
pub fn objects<'a>(facts: &'a Facts, intent: &Intent, now: Time) -> Vec<(&'a NodeName, Fate)> {
    let strangers = facts
        .strangers
        .iter()
        .filter(|(name, _)| intent.node(name).is_none());
    strangers
        .map(|(name, object)| match object.ready || object.reported {
            true => (name, Fate::Shown),
            false => (name, Fate::after(object.seen_since, intent, now)),
        })
        .collect()
}

/// Deletions of Node objects that are due, and of those that a dead join has left.
pub fn steps(facts: &Facts, intent: &Intent, now: Time) -> Vec<SideStep> {
    let due = objects(facts, intent, now)
        .into_iter()
        .filter(|(_, fate)| fate.is_due());
    let may = |name: &NodeName| {
        !facts.is_running(StepKind::DeleteNode, name)
            && facts.backoff(StepKind::DeleteNode, name, now).is_none()
    };
    // Up to 1.32 a joiner's kubelet calls the endpoint, and has registered before its etcd is added.
    let given_up = |name: &&NodeName| facts.trouble(StepKind::AddMember, name).is_some();
    let names: Vec<&NodeName> = due
        .map(|(name, _)| name)
        .chain(facts.dirty_objects.iter().filter(given_up))
        .filter(|name| may(name))
        .take(MAX_ORDERS_PER_NODE)
        .collect();
    if names.is_empty() || intent.distribution == Distribution::Etcd {
        return Vec::new();
    }
    let via = health::api_member(facts, intent);
    let Some(via) = via.filter(|via| facts.too_old(via, Skill::Unstarted).is_none()) else {
        return Vec::new();
    };
    let step = |name: &NodeName| SideStep::DeleteNode {
        node: name.clone(),
        via: via.clone(),
        unwritten: !facts.dirty_objects.contains(name),
    };
    names.into_iter().map(step).collect()
}
