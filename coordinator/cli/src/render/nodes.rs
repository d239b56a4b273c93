//! `quorate node list`.

use super::{Show, counts, roles};
use quorate_proto::v1::{HostFacts, ListNodesResponse, NodeInfo};
use quorate_text::units::{bytes, duration, ms, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, readiness};
use std::time::Duration;

/// The clock offset from which etcd and certificate checks can be affected.
const OFFSET_MS: u64 = 1_000;

impl Show for ListNodesResponse {
    fn table(&self, style: &Style) -> String {
        let unknown = HostFacts::default();
        let hosts = self
            .nodes
            .iter()
            .map(|node| (node, node.host.as_ref().unwrap_or(&unknown)));
        let rows = Vec::from_iter(hosts);
        // A node that never reported shows no value instead of 0.
        let known = |total: u64, text: String| if total > 0 { text } else { String::new() };
        let version =
            |host: &HostFacts, of: &str| host.versions.get(of).cloned().unwrap_or_default();
        let table = Table::of(&rows)
            .column("NAME", |(node, _)| &node.name)
            .column("AGENT", |(node, _)| agent(node))
            .column("SEEN", |(node, _)| style.when(node.last_seen_unix_ms))
            .column("CLUSTER", |(node, _)| &node.cluster)
            .column("ROLES", |(node, _)| roles(&node.roles, node.distribution()))
            .column("ZONE", |(node, _)| &node.zone)
            .column("ADDRESS", |(node, host)| {
                host.addresses.first().unwrap_or(&node.peer_address)
            })
            .column("CPUS", |(_, host)| {
                known(host.cpus.into(), host.cpus.to_string())
            })
            .column("MEMORY", |(_, host)| {
                known(host.memory_bytes, bytes(host.memory_bytes))
            })
            .column("DISK FREE", |(_, host)| {
                known(host.disk_bytes, bytes(host.disk_free_bytes))
            })
            .column("READY", |(node, _)| {
                Cell::state(node.status.as_ref().map_or("", readiness::of_node))
            })
            .text("DETAIL", |(node, _)| {
                node.status.as_ref().map_or("", |it| it.detail.as_str())
            })
            .wide("SEEN AT", |(node, _)| rfc3339(node.last_seen_unix_ms))
            .wide("VERSION", |(node, _)| &node.agent_version)
            .wide("KUBELET", |(_, host)| version(host, "kubelet"))
            .wide("CONTAINERD", |(_, host)| version(host, "containerd"))
            .wide("ETCD", |(_, host)| version(host, "etcd"))
            .wide("HAPROXY", |(_, host)| version(host, "haproxy"))
            .wide("CLOCK", |(node, _)| clock(node))
            .wide("OS", |(_, host)| &host.os)
            .wide("KERNEL", |(_, host)| &host.kernel)
            .wide("CERTIFICATE EXPIRES", |(node, _)| {
                rfc3339(ms(node.certificate_expires_unix))
            })
            .wide("ID", |(node, _)| &node.id);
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
