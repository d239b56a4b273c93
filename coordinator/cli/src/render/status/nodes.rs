//! The Nodes section of `quorate status`.

use crate::render::{MAX_ROWS, counts, roles};
use quorate_planner::model::Phase;
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};
use quorate_text::{Cell, Style, Table, Tone, clean, readiness};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The number of unhealthy nodes to show for a large cluster.
const UNHEALTHY_SHOWN: usize = 20;

/// Lists every node of a small cluster. For a large one, counts the phases and lists only the unhealthy nodes.
pub fn summary_and_table(status: &ClusterStatus, style: &Style) -> (String, String) {
    if style.wide || status.nodes.len() <= MAX_ROWS {
        return (String::new(), node_table(status, &status.nodes, style));
    }
    let mut phases: BTreeMap<&str, usize> = BTreeMap::new();
    for node in &status.nodes {
        *phases.entry(&node.phase).or_default() += 1;
    }
    let lost = status.nodes.iter().filter(|node| !node.connected).count();
    let phases = phases.iter().map(|(phase, number)| (*number, *phase));
    let mut line = format!("{}: {}", status.nodes.len(), clean(&counts(phases)));
    if lost > 0 {
        let lost = style.paint(Tone::Bad, format!("{lost} disconnected"));
        line.push_str(&format!("; {lost}"));
    }
    let unhealthy = status.nodes.iter().filter(|node| urgency(node) > 0);
    let mut unhealthy: Vec<ClusterNodeStatus> = unhealthy.cloned().collect();
    unhealthy.sort_by_key(|node| Reverse(urgency(node)));
    let more = unhealthy.len().saturating_sub(UNHEALTHY_SHOWN);
    unhealthy.truncate(UNHEALTHY_SHOWN);
    let mut table = node_table(status, &unhealthy, style);
    if more > 0 {
        table.push_str(&format!(
            "... and {more} more that are not ready (use -o wide to list all)\n"
        ));
    }
    (line, table)
}

/// How urgently the node needs attention; 0 if it is healthy.
fn urgency(node: &ClusterNodeStatus) -> u8 {
    match (node.phase.parse(), node.connected, node.ready) {
        (Ok(Phase::Failed), _, _) => 4,
        (_, false, _) => 3,
        (Ok(Phase::Ready), true, true) if !node.failing => 0,
        (Ok(Phase::Ready | Phase::Waiting), true, _) => 1,
        (_, true, _) => 2,
    }
}

fn node_table(status: &ClusterStatus, nodes: &[ClusterNodeStatus], style: &Style) -> String {
    Table::of(nodes)
        .column("NAME", |node| &node.name)
        .column("ROLES", |node| roles(&node.roles, status.distribution()))
        .column("ADDRESS", |node| &node.address)
        .column("ZONE", |node| &node.zone)
        .column("AGENT", |node| agent(node, style))
        .column("READY", |node| Cell::state(readiness::of_node(node)))
        .column("PHASE", |node| Cell::state(&node.phase))
        .column("VERSION", |node| &node.version)
        .text("DETAIL", |node| &node.detail)
        .render(&style.indented())
}

fn agent(node: &ClusterNodeStatus, style: &Style) -> Cell {
    match (node.connected, node.last_seen_unix_ms) {
        (true, _) => Cell::state("connected"),
        (false, 0) => Cell::state("lost"),
        (false, seen) => Cell::new(Tone::Bad, format!("lost {}", style.when(seen))),
    }
}
