//! The health of each add-on.

use crate::text::{Cell, Column, Style, Table, one_line};
use quorate_proto::v1::{Finding, Severity};

pub fn table(addons: &[Finding], style: &Style) -> String {
    const COLUMNS: &[Column] = &[
        Column::new("NAME"),
        Column::new("HEALTH"),
        Column::text("DETAIL"),
    ];
    let mut table = Table::new(COLUMNS);
    for addon in addons {
        let health = match addon.severity() {
            Severity::Ok => "healthy",
            Severity::Warning | Severity::Ignored => "degraded",
            Severity::Fatal => "unhealthy",
            Severity::Unspecified => "unknown",
        };
        let detail = addon
            .problem
            .as_ref()
            .map_or("no control plane reports on it", |it| &it.what);
        table.row([
            (&addon.name).into(),
            Cell::state(health),
            one_line(detail).into(),
        ]);
    }
    table.render(&style.indented())
}
