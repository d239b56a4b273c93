//! How many steps run side by side.

use crate::facts::Facts;
use crate::intent::NodeName;
use crate::step::{SideStep, StepKind};
use std::collections::BTreeMap;

/// Orders for one agent at a time: some are about other nodes, a thousand of which may need one, and an agent takes a few dozen.
pub const ORDERS_A_NODE: usize = 16;
/// Workers that join at the same time: each of them costs an API server some requests a second for as long as it starts.
pub const JOINS_AT_ONCE: usize = 100;
/// Or one in so many nodes, if that is more: control planes are sized for their cluster, and each wave of joins costs rounds that look at
/// all of it.
const JOIN_WAVES: usize = 10;
/// Nodes that install at the same time. They share the coordinator's link, and each has half an hour: 500 MB for each at 2.5 Gbit/s.
pub const INSTALLS_AT_ONCE: usize = 1_000;

/// Those that there is room for now; the others come when these have ended.
pub(super) fn bounded(facts: &Facts, steps: Vec<SideStep>) -> Vec<SideStep> {
    let mut on: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for run in &facts.running {
        *on.entry(&run.on).or_default() += 1;
    }
    let joins = JOINS_AT_ONCE.max(facts.nodes.len() / JOIN_WAVES);
    let limits = [
        (StepKind::JoinWorker, joins),
        (StepKind::Install, INSTALLS_AT_ONCE),
    ];
    let mut places = limits.map(|(kind, most)| {
        let running = facts.running.iter().filter(|run| run.kind == kind);
        (kind, running.count()..most)
    });
    let mut taken = Vec::new();
    for step in &steps {
        let there = on.entry(step.nodes().0).or_default();
        let limited = places.iter_mut().find(|(kind, _)| *kind == step.kind());
        if *there < ORDERS_A_NODE && limited.is_none_or(|(_, free)| free.next().is_some()) {
            *there += 1;
            taken.push(step.clone());
        }
    }
    taken
}
