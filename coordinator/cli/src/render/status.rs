//! `quorate status`: each cluster's health, failure tolerance and pending work.

pub(super) mod addons;
mod ceph;
mod nodes;

use super::plan::{availability, failures, tolerates};
use super::restore_points::REHEARSAL;
use super::{Show, entrances, section};
use quorate_proto::coordinators::CLUSTER;
use quorate_proto::v1::{
    Availability, BackendState, BackupStatus, CertificateStatus, ClusterStatus, EtcdRow,
    EtcdStatus, LoadBalancerStatus, Problem, StatusResponse,
};
use quorate_spec::address::host_port;
use quorate_state::backups::ShowsProgress;
use quorate_text::units::{bytes, ms, rfc3339};
use quorate_text::{Cell, Style, Table, Tone, clean, json, one_line};

/// The number of certificates to show without `-o wide`.
const MAX_CERTIFICATES: usize = 5;
/// The number of waits to show without `-o wide`. A large cluster can have one per node.
const MAX_WAITS: usize = 10;
/// A certificate that expires within this time is highlighted.
const SOON_MS: i64 = 7 * 24 * 3600 * 1000;

impl Show for StatusResponse {
    fn table(&self, style: &Style) -> String {
        let mut out = String::new();
        for notice in &self.notices {
            out.push_str(&format!(
                "{} {}\n",
                style.symbol(Tone::Warn),
                one_line(notice)
            ));
        }
        if !self.notices.is_empty() {
            out.push('\n');
        }
        if self.clusters.is_empty() {
            out.push_str("No clusters. Create one: quorate apply -f FILE\n");
        }
        let text = |one: &ClusterStatus| {
            let is_calm = one.name == CLUSTER && one.is_as_desired() && one.operation.is_empty();
            match one.etcd.as_ref().filter(|_| is_calm && !style.wide) {
                Some(etcd) if self.clusters.len() > 1 => format!(
                    "The coordinators' etcd: {} (quorate status {CLUSTER})\n",
                    etcd_line(etcd)
                ),
                Some(_) | None => cluster(one, style),
            }
        };
        let clusters = Vec::from_iter(self.clusters.iter().map(text));
        out.push_str(&clusters.join("\n"));
        out
    }

    fn names(&self) -> Vec<String> {
        self.clusters.iter().map(|one| one.name.clone()).collect()
    }
}

/// Whether every cluster is in its desired state, which is healthy or stopped.
pub fn all_healthy(status: &StatusResponse) -> bool {
    status.clusters.iter().all(ClusterStatus::is_as_desired)
}

fn cluster(status: &ClusterStatus, style: &Style) -> String {
    let etcd = status.etcd.clone().unwrap_or_default();
    let mut out = heading(status, &etcd, style);
    let mut add =
        |title: &str, note: &str, body: &str| section(&mut out, "  ", title, note, body, style);
    let (line, table) = nodes::summary_and_table(status, style);
    add("Nodes", &line, &table);
    add("Joining", "", &with_next_steps(&status.joins));
    add("etcd", &etcd_line(&etcd), &etcd_table(&etcd.members, style));
    let balancers = load_balancers(&status.load_balancers, style);
    add("Load balancers", &virtual_ip(status), &balancers);
    if status.shutdown_unix == 0 {
        let ports = &status.published_ports;
        let problems = &status.entrance_problems;
        let body = entrances::table(ports, style) + &with_next_steps(problems);
        add(
            "Services",
            &clean(&entrances::summary(ports, status.external_balancer)),
            &body,
        );
        let https = status.https.iter().map(entrances::https);
        add("HTTPS", &clean(&String::from_iter(https)), "");
        add("Add-ons", "", &addons::table(&status.addons, style));
        if let Some((line, table)) = status
            .ceph
            .as_ref()
            .map(|it| ceph::summary_and_table(it, style))
        {
            add("Ceph", &line, &table);
        }
        add(
            "Volumes",
            "",
            &super::volumes::explained(&status.volume_problems),
        );
        add(
            "Fragile workloads",
            "",
            &with_next_steps(&status.fragile_workloads),
        );
    }
    let fenced = status
        .fenced_nodes
        .iter()
        .map(|node| format!("{}\n", one_line(&node.what)));
    add("Fenced in the last day", "", &String::from_iter(fenced));
    // Nothing can be said of a cluster that is stopped, or whose members are unknown.
    let runs = etcd.known && status.shutdown_unix == 0;
    if let Some(it) = status.availability.as_ref().filter(|_| runs) {
        availability::append(&mut out, "  ", "", it, style);
    }
    let orphans = with_next_steps(&status.orphans);
    section(&mut out, "  ", "Orphans", "", &orphans, style);
    let (line, table) = certificates(&status.certificates, style);
    section(&mut out, "  ", "Certificates", &line, &table, style);
    out
}

fn heading(status: &ClusterStatus, etcd: &EtcdStatus, style: &Style) -> String {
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
    out.push_str(&super::check::failures(&status.conditions, waits, style));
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

fn with_next_steps(problems: &[Problem]) -> String {
    let line = |it: &Problem| format!("{}\n  {}\n", one_line(&it.what), one_line(&it.next));
    problems.iter().map(line).collect()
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

fn etcd_line(etcd: &EtcdStatus) -> String {
    if !etcd.known {
        return "no member reports a reliable member list".to_owned();
    }
    format!(
        "{} of {} voters healthy, quorum {}, learners {}",
        etcd.healthy_voters, etcd.voters, etcd.quorum, etcd.learners
    )
}

fn etcd_table(members: &[EtcdRow], style: &Style) -> String {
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

/// Which load balancers hold the virtual IP, if there is one.
fn virtual_ip(status: &ClusterStatus) -> String {
    let holders = status
        .load_balancers
        .iter()
        .filter(|it| it.holds_virtual_ip);
    let holders: Vec<&str> = holders.map(|it| it.node.as_str()).collect();
    let address = clean(&status.virtual_ip);
    match (address.is_empty(), holders.is_empty()) {
        (true, _) => String::new(),
        (false, true) => format!("virtual IP {address} has no known holder"),
        (false, false) => format!("virtual IP {address} is on {}", clean(&holders.join(", "))),
    }
}

fn load_balancers(balancers: &[LoadBalancerStatus], style: &Style) -> String {
    let mut rows = Vec::new();
    for balancer in balancers {
        let state = if balancer.running { "up" } else { "down" };
        let mut names: Vec<&str> = balancer
            .backends
            .iter()
            .map(|b| b.frontend.as_str())
            .collect();
        names.dedup();
        if names.is_empty() {
            names.push("");
        }
        for name in names {
            let backends = || balancer.backends.iter().filter(|b| b.frontend == name);
            let up = backends().filter(|b| b.up).count();
            let all = backends().count();
            let detail = match balancer.detail.is_empty() {
                true => down(backends()),
                false => balancer.detail.clone(),
            };
            let tone = match up {
                0 => Tone::Bad,
                _ if up < all => Tone::Warn,
                _ => Tone::Good,
            };
            rows.push([
                Cell::from(&balancer.node),
                Cell::state(state),
                name.into(),
                Cell::new(tone, format!("{up}/{all}")),
                detail.into(),
            ]);
        }
    }
    Table::of(&rows)
        .column("NODE", |row| row[0].clone())
        .column("STATE", |row| row[1].clone())
        .column("FRONTEND", |row| row[2].clone())
        .column("BACKENDS UP", |row| row[3].clone())
        .text("DETAIL", |row| row[4].clone())
        .render(&style.indented())
}

fn down<'a>(backends: impl Iterator<Item = &'a BackendState>) -> String {
    let line = |backend: &BackendState| match backend.detail.as_str() {
        "" => format!("{} is down", backend.name),
        detail => format!("{} is down ({detail})", backend.name),
    };
    let down: Vec<String> = backends.filter(|one| !one.up).map(line).collect();
    down.join(", ")
}

/// The certificates that expire first.
fn certificates(all: &[CertificateStatus], style: &Style) -> (String, String) {
    let mut sorted: Vec<&CertificateStatus> = all.iter().collect();
    sorted.sort_by_key(|one| one.expires_unix);
    let limit = if style.wide {
        sorted.len()
    } else {
        MAX_CERTIFICATES
    };
    let expires = |end: i64| match end.saturating_sub(style.now_ms) {
        ..=0 => Cell::new(Tone::Bad, style.when(end)),
        1..=SOON_MS => Cell::new(Tone::Warn, style.when(end)),
        _ => style.when(end).into(),
    };
    let table = Table::of(sorted.iter().take(limit).copied())
        .column("OWNER", |one| &one.owner)
        .column("NAME", |one| &one.name)
        .column("EXPIRES", |one| expires(ms(one.expires_unix)))
        .wide("EXPIRES AT", |one| rfc3339(ms(one.expires_unix)));
    let line = match sorted.len() > limit {
        true => "next to expire".to_owned(),
        false => String::new(),
    };
    (line, table.render(&style.indented()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{self, assert_contains};
    use crate::render::tests::STYLE;

    #[test]
    fn the_heading_shows_the_least_tolerance() {
        let mut status = fixtures::status().clusters.remove(0);
        status.etcd.as_mut().unwrap().failure_tolerance = 2;
        status.virtual_ip = "10.0.0.10".into();
        status.load_balancers[0].holds_virtual_ip = true;
        for (tolerates, unknown, heading, row) in [
            (1, vec![], "tolerates 1 failure\n", "any machine  nothing"),
            (
                0,
                vec!["dns".to_owned()],
                "at most 1 failure (unknown: DNS)\n",
                "any machine  unknown: DNS",
            ),
        ] {
            status.availability = Some(Availability {
                tolerates,
                tolerates_at_most: 1,
                other_machines: 4,
                unknown,
                ..Availability::default()
            });
            let text = cluster(&status, &STYLE);
            assert_contains(&text, heading);
            assert_contains(&text, row);
            assert_contains(&text, "virtual IP 10.0.0.10 is on lb1");
        }
    }
}
