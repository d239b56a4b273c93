//! The lines with which a cluster begins: its health, failure tolerance, pending work and backups.

use crate::render::check;
use crate::render::plan::{failures, tolerates};
use crate::render::restore_points::REHEARSAL;
use quorate_proto::v1::{Availability, BackupStatus, ClusterStatus, EtcdStatus};
use quorate_spec::address::host_port;
use quorate_state::backups::ShowsProgress;
use quorate_text::units::{bytes, ms, rfc3339};
use quorate_text::{Style, Tone, clean, json, one_line};

/// The number of waits to show without `-o wide`. A large cluster can have one per node.
const MAX_WAITS: usize = 10;

pub fn heading(status: &ClusterStatus, etcd: &EtcdStatus, style: &Style) -> String {
    let kind = json::distribution_name(status.distribution());
    let endpoint = status.endpoint.as_ref().map(host_port).unwrap_or_default();
    let mut out = format!(
        "{}  {kind} {}  {}  {}, {}\n",
        style.strong(&status.name),
        clean(&status.version),
        clean(&endpoint),
        style.paint(Tone::of_state(&status.health), clean(&status.health)),
        match status.shutdown_unix {
            0 => tolerance(etcd, status.availability.as_ref()),
            since => stopped_since(ms(since), style),
        },
    );
    let waits = if style.wide { usize::MAX } else { MAX_WAITS };
    out.push_str(&check::failures(&status.conditions, waits, style));
    if !status.membership.is_empty() {
        out.push_str(&format!("  membership: {}\n", one_line(&status.membership)));
    }
    for note in &status.version_notes {
        out.push_str(&format!("  differs: {}\n", one_line(note)));
    }
    for reason in status.waiting_on.iter().take(waits) {
        out.push_str(&format!("  waiting for: {}\n", one_line(reason)));
    }
    let more = status.waiting_on.len().saturating_sub(waits);
    if more > 0 {
        out.push_str(&format!(
            "  ... and {more} more (use -o wide to list all)\n"
        ));
    }
    for postponed in &status.postponed {
        let work = clean(&postponed.work);
        let reason = one_line(&postponed.reason);
        out.push_str(&format!("  postponed: {work}: {reason}\n"));
    }
    if !status.operation.is_empty() {
        let id = clean(&status.operation);
        out.push_str(&format!("  in progress: quorate operation watch {id}\n"));
    }
    out.push_str(&own_certificates(status, style));
    match status.rehearsal {
        true => out.push_str(&format!("  {}\n", style.paint(Tone::Warn, REHEARSAL))),
        false => out.extend(status.backups.iter().map(|it| backups(it, style))),
    }
    out
}

fn backups(status: &BackupStatus, style: &Style) -> String {
    let newest = match (status.data_unix_ms, &status.newest) {
        (0, None) if status.problem.is_some() => "none known".to_owned(),
        (0, None) => "none yet".to_owned(),
        (0, Some(_)) => "none of all data yet".to_owned(),
        (time, _) if status.without_data => {
            format!("newest {}, without the volumes", style.when(time))
        }
        (time, _) => format!("newest {}", style.when(time)),
    };
    let mut line = format!("  backups: {}, {newest}", clean(&status.location));
    if status.stored_bytes > 0 {
        line += &format!(", {} stored", bytes(status.stored_bytes));
    }
    if let Some(progress) = status.progress() {
        line += &format!("; {}", clean(&progress));
    }
    if let Some(problem) = &status.problem {
        line += &format!(
            "; {}",
            style.paint(
                Tone::Warn,
                format!("{} (see quorate check)", one_line(&problem.what))
            )
        );
    }
    line + "\n"
}

/// Summarizes the cluster's own certificates. The agents' certificates have their own table.
fn own_certificates(status: &ClusterStatus, style: &Style) -> String {
    let summary = status.own_certificates.clone().unwrap_or_default();
    if summary.known == 0 {
        return String::new();
    }
    let mut line = match summary.not_ok {
        0 => format!("all {} ok", summary.known),
        not_ok => {
            let name = clean(&status.name);
            let known = summary.known;
            let text = format!("{not_ok} of {known} not ok (see quorate certificates {name})");
            style.paint(Tone::Warn, text)
        }
    };
    for (at, one) in summary.first.iter().enumerate() {
        let before = if at == 0 { "; next to expire: " } else { ", " };
        let end = style.when(ms(one.expires_unix));
        line.push_str(&format!("{before}{} {end}", clean(&one.name)));
    }
    format!("  certificates: {line}\n")
}

/// When the cluster was stopped.
fn stopped_since(then_ms: i64, style: &Style) -> String {
    let ago = style.when(then_ms);
    format!("since {} ({ago})", rfc3339(then_ms))
}

/// How many machines can fail.
fn tolerance(etcd: &EtcdStatus, overall: Option<&Availability>) -> String {
    match (etcd.known, u32::try_from(etcd.failure_tolerance)) {
        (false, _) => "failure tolerance unknown".to_owned(),
        (true, Ok(number)) => {
            overall.map_or_else(|| format!("tolerates {}", failures(number)), tolerates)
        }
        (true, Err(_)) if etcd.members.iter().any(|it| !it.alarms.is_empty()) => {
            "etcd has raised an alarm and refuses writes; run quorate check".to_owned()
        }
        // A quorum listed the members a moment ago, so the others may only be slow to report.
        (true, Err(_)) => {
            let missing = etcd.failure_tolerance.unsigned_abs();
            format!(
                "quorum not confirmed: {missing} more healthy {} needed",
                if missing == 1 { "voter" } else { "voters" }
            )
        }
    }
}
