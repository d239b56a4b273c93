//! `quorate status`: each cluster's health, failure tolerance and pending work.

pub(super) mod addons;
mod balancers;
mod ceph;
mod certificates;
mod etcd;
mod heading;
mod nodes;

use super::plan::availability;
use super::{Show, entrances, section};
use balancers::{load_balancers, virtual_ip};
use certificates::certificates;
use etcd::{etcd_line, etcd_table};
use heading::heading;
use quorate_proto::coordinators::CLUSTER;
use quorate_proto::v1::{ClusterStatus, Problem, StatusResponse};
use quorate_text::{Style, Tone, clean, one_line};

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
            &clean(&entrances::heading(ports, status.external_balancer)),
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
            &(super::volumes::explained(&status.volume_problems)
                + &super::volumes::shared(&status.shared_claims)),
        );
        add("Warnings", "", &with_next_steps(&status.warnings));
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

fn with_next_steps(problems: &[Problem]) -> String {
    let line = |it: &Problem| format!("{}\n  {}\n", one_line(&it.what), one_line(&it.next));
    problems.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{self, assert_contains};
    use crate::render::tests::STYLE;
    use quorate_proto::entrances::frontend_name;
    use quorate_proto::v1::{Availability, BackendState, PublishedPort};

    #[test]
    fn a_published_port_is_listed_once_unless_a_backend_is_down() {
        let mut status = fixtures::status().clusters.remove(0);
        for (port, up) in [(7001_u16, true), (7002, true), (7003, false)] {
            status.published_ports.push(PublishedPort {
                service: "a/web".into(),
                port: port.into(),
                addresses: vec!["10.0.0.10".into()],
            });
            status.load_balancers[0].backends.push(BackendState {
                frontend: frontend_name(port),
                name: "cp1".into(),
                up,
                detail: String::new(),
            });
        }
        for external_balancer in [false, true] {
            status.external_balancer = external_balancer;
            let text = cluster(&status, &STYLE);
            let counts = ["7001", "7002", "7003"].map(|port| text.matches(port).count());
            assert_eq!(counts, [1, 1, 2], "{text}");
            assert_contains(&text, " 2/2 ");
        }
    }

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
