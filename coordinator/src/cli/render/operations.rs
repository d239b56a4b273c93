//! `quorate operation list`, and the result line of a finished operation.

use super::Show;
use crate::cli::failure::problem_lines;
use crate::text::units::{self, duration, rfc3339};
use crate::text::{Cell, Style, Table, Tone, clean};
use quorate_proto::v1::{ListOperationsResponse, OperationInfo, OperationState};
use std::time::Duration;

impl Show for ListOperationsResponse {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.operations)
            .column("ID", |one| &one.id)
            .column("CLUSTER", |one| &one.cluster)
            .column("KIND", |one| &one.kind)
            .column("STATE", |one| Cell::state(&one.state))
            .column("STARTED", |one| style.when(one.started_unix_ms))
            .column("DURATION", |one| duration_of(one, style.now_ms))
            .column("USER", |one| &one.ordered_by)
            .text("PROBLEM", |one| {
                one.problem.clone().unwrap_or_default().what
            })
            .wide("STARTED AT", |one| rfc3339(one.started_unix_ms))
            .wide("MEMBERSHIP HELD", |one| {
                duration(Duration::from_millis(one.membership_held_ms))
            })
            .wide("REJECTED BY ETCD", |one| {
                one.rejected_etcd_calls.to_string()
            })
            .render_or("No operations. Start one: quorate apply -f FILE", style)
    }

    fn names(&self) -> Vec<String> {
        self.operations.iter().map(|one| one.id.clone()).collect()
    }
}

/// The duration of the operation, up to now if it is still running.
pub fn duration_of(operation: &OperationInfo, now_ms: i64) -> String {
    units::took(
        operation.started_unix_ms,
        operation.finished_unix_ms,
        now_ms,
    )
}

pub fn is_finished(operation: &OperationInfo) -> bool {
    operation.state() != Some(OperationState::Running)
}

pub fn succeeded(operation: &OperationInfo) -> bool {
    operation.state() == Some(OperationState::Done)
}

/// The result line, followed by the problem if the operation failed.
pub fn result_line(operation: &OperationInfo, style: &Style) -> String {
    let cluster = clean(&operation.cluster);
    let took = duration_of(operation, style.now_ms);
    if succeeded(operation) {
        let symbol = style.symbol(Tone::Good);
        if operation.kind != "apply" {
            let kind = clean(&operation.kind);
            return format!("{symbol} {cluster}: {kind} completed in {took}\n");
        }
        let held = duration(Duration::from_millis(operation.membership_held_ms));
        if !operation.pending_settings.is_empty() {
            let symbol = style.symbol(Tone::Warn);
            let pending = operation.pending_settings.iter();
            let lines: String = pending
                .map(|it| format!("  {}\n", clean(&it.message)))
                .collect();
            return format!(
                "{symbol} {cluster}: apply completed in {took} (membership changes: {held}), but the cluster still differs from its file:\n{lines}"
            );
        }
        return format!(
            "{symbol} {cluster}: apply completed in {took} (membership changes: {held})\n"
        );
    }
    let symbol = style.symbol(Tone::Bad);
    let mut out = format!(
        "{symbol} {cluster}: {} after {took}\n",
        clean(&operation.state)
    );
    if let Some(problem) = &operation.problem {
        out.push_str("  ");
        out.push_str(&problem_lines(problem, "    ", style));
    }
    out
}
