//! Ceph's health, and its daemons by node.

use crate::text::{Cell, Column, Style, Table, Tone, ceph, one_line};
use quorate_proto::v1::CephView;

pub fn summary_and_table(view: &CephView, style: &Style) -> (String, String) {
    const COLUMNS: &[Column] = &[
        Column::new("NODE"),
        Column::new("STATE"),
        Column::new("MONITORS"),
        Column::text("OSDS"),
    ];
    let mut table = Table::new(COLUMNS);
    for node in &view.nodes {
        table.row([
            (&node.name).into(),
            Cell::state(ceph::state(node)),
            ceph::daemons(&node.monitors).into(),
            ceph::daemons(&node.osds).into(),
        ]);
    }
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
