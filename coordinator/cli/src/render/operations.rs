//! `quorate operation list`, and the result line of a finished operation.

use super::Show;
use crate::failure::problem_lines;
use quorate_proto::v1::{ListOperationsResponse, OperationInfo, OperationState};
use quorate_text::units::{self, duration, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, clean, clean_lines};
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
            .text("SUBJECT", |one| &one.subject)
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
        let ended = match operation.kind.as_str() {
            // The rotation itself may only have paused.
            "certificates-rotate" | "coordinator-rotate-ca" => "finished the requested stages",
            _ => "completed",
        };
        let mut line = format!("{cluster}: {} {ended} in {took}", clean(&operation.kind));
        if operation.kind == "apply" && operation.membership_held_ms > 0 {
            let held = duration(Duration::from_millis(operation.membership_held_ms));
            line += &format!(" (membership changes: {held})");
        }
        if operation.pending_settings.is_empty() {
            return format!("{} {line}\n", style.symbol(Tone::Good));
        }
        let symbol = style.symbol(Tone::Warn);
        let pending = &operation.pending_settings;
        let lines = clean_lines(pending.iter().map(|one| format!("  {}", one.message)));
        return format!("{symbol} {line}, but the cluster still differs from its file:\n{lines}");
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
