//! The Load balancers section of `quorate status`.

use quorate_proto::entrances::is_service_frontend;
use quorate_proto::v1::{BackendState, ClusterStatus, LoadBalancerStatus};
use quorate_text::{Cell, Style, Table, Tone, clean, group_by};
use std::collections::BTreeSet;

/// Which load balancers hold the virtual IP, if there is one.
pub fn virtual_ip(status: &ClusterStatus) -> String {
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

pub fn load_balancers(balancers: &[LoadBalancerStatus], style: &Style) -> String {
    let mut rows = Vec::new();
    for balancer in balancers {
        let state = if balancer.running { "up" } else { "down" };
        let mut frontends = frontends(&balancer.backends, style);
        if frontends.is_empty() {
            frontends.push(("", Vec::new()));
        }
        for (name, backends) in frontends {
            let up = backends.iter().filter(|b| b.up).count();
            let all = backends.len();
            let detail = match balancer.detail.is_empty() {
                true => down(backends.into_iter()),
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

/// A load balancer's backends by frontend. The published ports have their own table, so those without a failure share a row, except with `-o wide`.
fn frontends<'a>(
    backends: &'a [BackendState],
    style: &Style,
) -> Vec<(&'a str, Vec<&'a BackendState>)> {
    let failed = backends.iter().filter(|it| !it.up);
    let failing = BTreeSet::from_iter(failed.map(|it| it.frontend.as_str()));
    let row = |backend: &&'a BackendState| -> &'a str {
        let name = backend.frontend.as_str();
        match is_service_frontend(name) && !failing.contains(name) && !style.wide {
            true => "Services",
            false => name,
        }
    };
    group_by(backends, row)
}

fn down<'a>(backends: impl Iterator<Item = &'a BackendState>) -> String {
    let line = |backend: &BackendState| match backend.detail.as_str() {
        "" => format!("{} is down", backend.name),
        detail => format!("{} is down ({detail})", backend.name),
    };
    let down: Vec<String> = backends.filter(|one| !one.up).map(line).collect();
    down.join(", ")
}
