//! The health of each add-on.

use quorate_proto::v1::{Finding, Severity};
use quorate_text::{Cell, Style, Table, one_line};

pub fn table(addons: &[Finding], style: &Style) -> String {
    let health = |addon: &Finding| match addon.severity() {
        Severity::Ok => "healthy",
        Severity::Warning | Severity::Ignored => "degraded",
        Severity::Fatal => "unhealthy",
        Severity::Unspecified => "unknown",
    };
    Table::of(addons)
        .column("NAME", |addon| &addon.name)
        .column("HEALTH", |addon| Cell::state(health(addon)))
        .text("DETAIL", |addon| match &addon.problem {
            Some(problem) => one_line(&problem.what),
            None => "no control plane reports on it".to_owned(),
        })
        .render(&style.indented())
}
