//! The etcd section of `quorate status`.

use quorate_proto::v1::{EtcdRow, EtcdStatus};
use quorate_text::units::bytes;
use quorate_text::{Cell, Style, Table, Tone};

pub fn etcd_line(etcd: &EtcdStatus) -> String {
    if !etcd.known {
        return "no member reports a reliable member list".to_owned();
    }
    format!(
        "{} of {} voters healthy, quorum {}, learners {}",
        etcd.healthy_voters, etcd.voters, etcd.quorum, etcd.learners
    )
}

pub fn etcd_table(members: &[EtcdRow], style: &Style) -> String {
    Table::of(members)
        .column("NAME", |member| &member.name)
        .column("ROLE", |member| match (member.learner, member.leader) {
            (true, _) => "learner",
            (false, true) => "leader",
            (false, false) => "voter",
        })
        .column("HEALTH", |member| Cell::state(member_health(member)))
        .column("TERM", |member| member.term.to_string())
        .column("LAG", |member| member.lag.to_string())
        .column("DB SIZE", |member| bytes(member.db_size))
        .column("ALARMS", |member| match member.alarms.as_str() {
            "" => Cell::from(""),
            alarms => Cell::new(Tone::Bad, alarms),
        })
        .column("VERSION", |member| &member.version)
        .text("DETAIL", |member| &member.detail)
        .wide("APPLIED", |member| member.applied_index.to_string())
        .wide("ID", |member| format!("{:x}", member.id))
        .wide("PEER URL", |member| &member.peer_url)
        .render(&style.indented())
}

/// Only voters have a health status. A learner is still syncing.
fn member_health(member: &EtcdRow) -> &'static str {
    match (member.healthy, member.learner) {
        (true, _) => "healthy",
        (false, true) => "syncing",
        // A started member that is being observed has a term.
        (false, false) if member.term == 0 && !member.name.is_empty() => "unknown",
        (false, false) => "unhealthy",
    }
}
