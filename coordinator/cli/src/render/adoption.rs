//! The plan of `quorate adopt`.

use super::plan::Outline;
use super::{Show, section, short_list};
use crate::failure::problem_lines;
use quorate_proto::v1::{AdoptedNode, EtcdMember, NodeConfig, PlanAdoptionResponse};
use quorate_spec::address::host_port;
use quorate_text::{Cell, Style, Table, Tone, clean, clean_lines, group_by};

impl Show for PlanAdoptionResponse {
    fn table(&self, style: &Style) -> String {
        let mut heading = format!("Plan to adopt {}\n", style.strong(&self.cluster));
        if let Some(it) = &self.config {
            let members = Vec::from_iter(self.members.iter().map(member));
            for (label, value) in [
                ("Version", it.version.clone()),
                (
                    "Endpoint",
                    it.endpoint.as_ref().map(host_port).unwrap_or_default(),
                ),
                ("Certificate names", it.extra_names.join(", ")),
                ("Pod subnet", it.pod_subnet.clone()),
                ("Service subnet", it.service_subnet.clone()),
                ("DNS domain", it.dns_domain.clone()),
                ("etcd members", members.join(", ")),
            ] {
                heading.extend(
                    (!value.is_empty())
                        .then(|| format!("  {:<19}{}\n", format!("{label}:"), clean(&value))),
                );
            }
        }
        let mut effects = String::new();
        let problems = self
            .problems
            .iter()
            .map(|it| problem_lines(it, "  ", style));
        for (title, note, body) in [
            ("Nodes", "", nodes(&self.nodes, style)),
            (
                "Local edits",
                "Updates keep them, and new nodes do not get them.",
                edits(&self.nodes),
            ),
            (
                "Others that change the cluster",
                "Switch off those that do quorate's work.",
                clean_lines(&self.others),
            ),
            ("To do afterwards", "", problems.collect()),
        ] {
            if !body.is_empty() {
                let note = style.paint(Tone::Dim, note);
                section(&mut effects, "", title, &note, &body, style);
            }
        }
        Outline {
            heading,
            effects,
            warnings: &self.warnings,
            refusals: &self.refusals,
            ..Outline::default()
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        self.nodes
            .iter()
            .filter_map(|it| Some(it.node.as_ref()?.name.clone()))
            .collect()
    }
}

fn member(member: &EtcdMember) -> String {
    match (member.name.as_str(), member.learner) {
        ("", _) => format!("{:x} (never started)", member.id),
        (name, true) => format!("{name} (learner)"),
        (name, false) => name.to_owned(),
    }
}

fn nodes(nodes: &[AdoptedNode], style: &Style) -> String {
    let roles = |node: &NodeConfig| {
        let roles = [
            (node.member, "control-plane"),
            (node.worker, "worker"),
            (node.load_balancer, "load-balancer"),
        ];
        Vec::from_iter(roles.iter().filter(|role| role.0).map(|role| role.1)).join(",")
    };
    let rows = nodes
        .iter()
        .filter_map(|adopted| Some((adopted, adopted.node.as_ref()?)));
    Table::of(&Vec::from_iter(rows))
        .column("NODE", |(_, node)| &node.name)
        .column("ADDRESS", |(_, node)| &node.address)
        .column("ROLES", |(_, node)| roles(node))
        .column("KUBELET", |(adopted, _)| &adopted.version)
        .column("AGENT", |(adopted, _)| match adopted.has_agent {
            true => Cell::state("connected"),
            false => Cell::new(Tone::Warn, "none"),
        })
        .render(style)
}

/// Nodes with the same edits are listed together.
fn edits(nodes: &[AdoptedNode]) -> String {
    let mut out = String::new();
    let edited = nodes.iter().filter(|it| !it.edits.is_empty());
    for (edits, group) in group_by(edited, |&it| &it.edits) {
        let names = group
            .iter()
            .map(|it| it.node.as_ref().map_or("", |it| &it.name));
        out += &format!("{}:\n", short_list(&Vec::from_iter(names)));
        out.extend(edits.iter().map(|it| format!("  {}\n", clean(it))));
    }
    out
}
