//! A cluster's nodes.

use super::indented;
use crate::cli::render::{FEW, counts, roles};
use crate::cli::text::units::relative;
use crate::cli::text::{Column, Grid, Item, Look, Tone, clean};
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Nodes that are not ready, of a cluster of many.
const UNWELL_SHOWN: usize = 20;

/// All of a few. Of many how they are, and those that are not as they should be.
pub fn shown(status: &ClusterStatus, look: &Look) -> (String, String) {
    if look.wide || status.nodes.len() <= FEW {
        return (String::new(), node_table(status, &status.nodes, look));
    }
    let mut phases: BTreeMap<&str, usize> = BTreeMap::new();
    for node in &status.nodes {
        *phases.entry(&node.phase).or_default() += 1;
    }
    let lost = status.nodes.iter().filter(|node| !node.connected).count();
    let phases = phases.iter().map(|(phase, number)| (*number, *phase));
    let mut line = format!("{}: {}", status.nodes.len(), clean(&counts(phases)));
    if lost > 0 {
        let lost = look.paint(Tone::Bad, format!("{lost} without their agent"));
        line.push_str(&format!("; {lost}"));
    }
    let unwell = status.nodes.iter().filter(|node| trouble(node) > 0);
    let mut unwell: Vec<ClusterNodeStatus> = unwell.cloned().collect();
    unwell.sort_by_key(|node| Reverse(trouble(node)));
    let more = unwell.len().saturating_sub(UNWELL_SHOWN);
    unwell.truncate(UNWELL_SHOWN);
    let mut table = node_table(status, &unwell, look);
    if more > 0 {
        table.push_str(&format!("and {more} more that are not ready: -o wide\n"));
    }
    (line, table)
}

/// How much it needs care; 0: not at all.
fn trouble(node: &ClusterNodeStatus) -> u8 {
    match (node.phase.as_str(), node.connected, node.ready) {
        ("failed", _, _) => 4,
        (_, false, _) => 3,
        ("ready", true, true) => 0,
        ("ready" | "waiting", true, _) => 1,
        (_, true, _) => 2,
    }
}

fn node_table(status: &ClusterStatus, nodes: &[ClusterNodeStatus], look: &Look) -> String {
    const COLUMNS: &[Column] = &[
        Column::new("NAME"),
        Column::new("ROLES"),
        Column::new("ADDRESS"),
        Column::new("ZONE"),
        Column::new("AGENT"),
        Column::new("READY"),
        Column::new("PHASE"),
        Column::new("VERSION"),
        Column::text("DETAIL"),
    ];
    let mut grid = Grid::new(COLUMNS);
    for node in nodes {
        grid.row([
            (&node.name).into(),
            roles(&node.roles, status.distribution()).into(),
            (&node.address).into(),
            (&node.zone).into(),
            agent(node, look),
            Item::state(ready(node)),
            Item::state(&node.phase),
            (&node.version).into(),
            (&node.detail).into(),
        ]);
    }
    grid.render(&indented(look))
}

fn agent(node: &ClusterNodeStatus, look: &Look) -> Item {
    match (node.connected, node.last_seen_unix_ms) {
        (true, _) => Item::state("connected"),
        (false, 0) => Item::state("lost"),
        (false, seen) => Item::new(Tone::Bad, format!("lost {}", relative(look.now_ms, seen))),
    }
}

fn ready(node: &ClusterNodeStatus) -> &'static str {
    match (node.ready, node.connected) {
        (true, _) => "yes",
        (false, true) => "no",
        (false, false) => "unknown",
    }
}
