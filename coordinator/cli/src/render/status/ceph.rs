//! Ceph's health, and its daemons by node.

use quorate_proto::v1::CephView;
use quorate_text::{Cell, Style, Table, Tone, ceph, one_line};

pub fn summary_and_table(view: &CephView, style: &Style) -> (String, String) {
    let table = Table::of(&view.nodes)
        .column("NODE", |node| &node.name)
        .column("STATE", |node| Cell::state(ceph::state(node)))
        .column("MONITORS", |node| ceph::daemons(&node.monitors))
        .text("OSDS", |node| ceph::daemons(&node.osds));
    let mut body = table.render(&style.indented());
    body.extend(
        view.warnings
            .iter()
            .map(|it| format!("{} {}\n", style.symbol(Tone::Warn), one_line(it))),
    );
    body.extend(view.problem.iter().map(|it| one_line(&it.next) + "\n"));
    (
        one_line(&format!("{}, {}", view.health, ceph::summary(view))),
        body,
    )
}
