//! How many steps run side by side.

use crate::model::{Facts, NodeName, SideStep, StepKind};
use std::collections::BTreeMap;

/// Orders for one agent at a time: some are about other nodes, a thousand of which may need one, and an agent takes a few dozen.
pub const MAX_ORDERS_PER_NODE: usize = 16;
/// Workers that join at the same time: each of them costs an API server some requests a second for as long as it starts.
pub const MAX_PARALLEL_JOINS: usize = 100;
/// Or one in so many nodes, if that is more: control planes are sized for their cluster, and each wave of joins costs rounds that look at
/// all of it.
const JOIN_WAVES: usize = 10;
/// Nodes that install at the same time. They share the coordinator's link, and each has half an hour: 500 MB for each at 2.5 Gbit/s.
pub const MAX_PARALLEL_INSTALLS: usize = 1_000;

/// Those that there is room for now; the others come when these have ended.
pub fn apply(facts: &Facts, steps: Vec<SideStep>) -> Vec<SideStep> {
    let mut on: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for run in &facts.running {
        *on.entry(&run.on).or_default() += 1;
    }
    let joins = MAX_PARALLEL_JOINS.max(facts.nodes.len() / JOIN_WAVES);
    let limits = [
        (StepKind::JoinWorker, joins),
        (StepKind::Install, MAX_PARALLEL_INSTALLS),
    ];
    let mut places = limits.map(|(kind, most)| {
        let running = facts.running.iter().filter(|run| run.kind == kind);
        (kind, running.count()..most)
    });
    let mut taken = Vec::new();
    for step in &steps {
        let there = on.entry(step.nodes().0).or_default();
        let limited = places.iter_mut().find(|(kind, _)| *kind == step.kind());
        if *there < MAX_ORDERS_PER_NODE && limited.is_none_or(|(_, free)| free.next().is_some()) {
            *there += 1;
            taken.push(step.clone());
        }
    }
    taken
}
