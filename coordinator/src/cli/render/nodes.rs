//! `quorate nodes`.

use super::{Show, counts, roles};
use crate::text::units::{bytes, duration, ms, relative, rfc3339};
use crate::text::{Cell, Column, Style, Table, Tone};
use quorate_proto::v1::{ListNodesResponse, NodeInfo};
use std::time::Duration;

/// The clock offset from which etcd and certificate checks can be affected.
const OFFSET_MS: u64 = 1_000;

const COLUMNS: &[Column] = &[
    Column::new("NAME"),
    Column::new("AGENT"),
    Column::new("SEEN"),
    Column::new("CLUSTER"),
    Column::new("ROLES"),
    Column::new("ZONE"),
    Column::new("ADDRESS"),
    Column::new("CPUS"),
    Column::new("MEMORY"),
    Column::new("DISK FREE"),
    Column::wide("SEEN AT"),
    Column::wide("VERSION"),
    Column::wide("KUBELET"),
    Column::wide("CONTAINERD"),
    Column::wide("ETCD"),
    Column::wide("HAPROXY"),
    Column::wide("CLOCK"),
    Column::wide("OS"),
    Column::wide("KERNEL"),
    Column::wide("CERTIFICATE EXPIRES"),
    Column::wide("ID"),
];

impl Show for ListNodesResponse {
    fn table(&self, style: &Style) -> String {
        let mut table = Table::new(COLUMNS);
        for node in &self.nodes {
            table.row(row(node, style));
        }
        let counted = self.counts.unwrap_or_default();
        let states = [
            (counted.lost, "lost"),
            (counted.connected, "connected"),
            (counted.revoked, "revoked"),
        ];
        let states = states.map(|(number, word)| (number as usize, word));
        let all: usize = states.iter().map(|(number, _)| number).sum();
        let table = table.render_or("No nodes. Enroll one: quorate token create", style);
        if all <= self.nodes.len() {
            return table;
        }
        let more = all - self.nodes.len();
        format!(
            "{all} nodes: {}\n\n{table}\n... and {more} more (use --state lost or --limit {all})\n",
            counts(states)
        )
    }

    fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }
}

fn row(node: &NodeInfo, style: &Style) -> [Cell; 21] {
    let host = node.host.clone().unwrap_or_default();
    // A node that never reported shows no value instead of 0.
    let known = |known: bool, text: String| if known { text } else { String::new() };
    let address = host.addresses.first().unwrap_or(&node.peer_address);
    let version = |of: &str| Cell::from(host.versions.get(of).cloned().unwrap_or_default());
    [
        (&node.name).into(),
        agent(node),
        relative(style.now_ms, node.last_seen_unix_ms).into(),
        (&node.cluster).into(),
        roles(&node.roles, node.distribution()).into(),
        (&node.zone).into(),
        address.into(),
        known(host.cpus > 0, host.cpus.to_string()).into(),
        known(host.memory_bytes > 0, bytes(host.memory_bytes)).into(),
        known(host.disk_bytes > 0, bytes(host.disk_free_bytes)).into(),
        rfc3339(node.last_seen_unix_ms).into(),
        (&node.agent_version).into(),
        version("kubelet"),
        version("containerd"),
        version("etcd"),
        version("haproxy"),
        clock(node),
        (&host.os).into(),
        (&host.kernel).into(),
        rfc3339(ms(node.certificate_expires_unix)).into(),
        (&node.id).into(),
    ]
}

fn agent(node: &NodeInfo) -> Cell {
    Cell::state(match (node.revoked, node.connected) {
        (true, _) => "revoked",
        (false, true) => "connected",
        (false, false) => "lost",
    })
}

fn clock(node: &NodeInfo) -> Cell {
    if node.host.is_none() {
        return "".into();
    }
    let sign = if node.clock_offset_ms < 0 { "-" } else { "+" };
    let size = node.clock_offset_ms.unsigned_abs();
    let tone = if size < OFFSET_MS {
        Tone::Plain
    } else {
        Tone::Warn
    };
    Cell::new(
        tone,
        format!("{sign}{}", duration(Duration::from_millis(size))),
    )
}
