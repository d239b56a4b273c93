//! Limits on how many steps run in parallel.

use crate::model::{Facts, NodeName, Step, StepKind};
use std::collections::BTreeMap;

/// An agent accepts a few dozen orders at a time, but a control plane may have to run one for each of a thousand nodes.
pub const MAX_ORDERS_PER_NODE: usize = 16;
/// Each joining worker sends the API server several requests a second while it starts.
pub const MAX_PARALLEL_JOINS: usize = 100;
/// A large cluster joins in this many waves. Its control planes are sized for it, and each wave costs rounds that look at all nodes.
const JOIN_WAVES: usize = 10;
/// Installations share the coordinator's link and time out after 30 minutes, which is enough for 500 MB each at 2.5 Gbit/s.
pub const MAX_PARALLEL_INSTALLS: usize = 1_000;

/// The steps that fit within the limits. The others are decided again in a later round.
pub fn apply(facts: &Facts, steps: Vec<Step>) -> Vec<Step> {
    let mut load_by_node: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for run in &facts.running {
        *load_by_node.entry(&run.on).or_default() += 1;
    }
    let joins = MAX_PARALLEL_JOINS.max(facts.nodes.len() / JOIN_WAVES);
    let limits = [
        (StepKind::JoinWorker, joins),
        (StepKind::Install, MAX_PARALLEL_INSTALLS),
        (StepKind::PrepareUpdate, MAX_PARALLEL_INSTALLS),
    ];
    let mut capacity = limits.map(|(kind, limit)| {
        let running = facts.running.iter().filter(|run| run.kind == kind);
        (kind, running.count()..limit)
    });
    let mut taken = Vec::new();
    for step in &steps {
        let load = load_by_node.entry(step.nodes().0).or_default();
        let limited = capacity.iter_mut().find(|(kind, _)| *kind == step.kind());
        if *load < MAX_ORDERS_PER_NODE && limited.is_none_or(|(_, free)| free.next().is_some()) {
            *load += 1;
            taken.push(step.clone());
        }
    }
    taken
}
