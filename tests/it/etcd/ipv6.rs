//! A cluster with only IPv6 addresses.

use crate::support::expect::{ensure_backends, ensure_voters};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, etcd_fleet, hosts};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Target, serves_as};
use quorate_tests::product::{Fleet, endpoint, etcd, file};
use std::net::SocketAddr;

pub fn forms_serves_and_moves_on_ipv6_alone() -> Result<()> {
    let fleet = etcd_fleet(&["n1", "n2", "n3", "lb1", "lb2"])?;
    let members = hosts(&fleet, &MEMBERS)?;
    let balancers = hosts(&fleet, &["lb1", "lb2"])?;
    let [one, two] = [0, 1].map(|at: usize| Target::ip6(balancers[at], 2379));
    let text = |endpoint: &Target| {
        let endpoint = endpoint.to_string();
        let file = file::Etcd {
            name: CLUSTER,
            endpoint: Some(&endpoint),
            members: &members,
            balancers: &balancers,
            ipv6: true,
            ..file::Etcd::default()
        };
        file.text()
    };
    fleet.apply(&text(&one), FORM)?;
    ensure_voters(members[0], &MEMBERS)?;
    on_ipv6(&fleet, &members)?;
    endpoint::wait_converged(&fleet, CLUSTER, &one)?;
    through(&members, &one, "first")?;

    let access = Access::etcd(&fleet, CLUSTER)?;
    let operation = endpoint::begin(&fleet, CLUSTER, &two, endpoint::HELD)?;
    endpoint::reached(&fleet, CLUSTER, "soak")?;
    for (both, value) in [(&one, "still"), (&two, "already")] {
        through(&members, both, value)?;
    }
    endpoint::change(&fleet, CLUSTER, &["drop"])?;
    endpoint::finish(&fleet, &operation)?;
    endpoint::wait_converged(&fleet, CLUSTER, &two)?;
    for member in &members {
        let at = SocketAddr::from((member.ip6(), 2379));
        let serves = |name: &str| serves_as(&fleet.lab, &access, at, name);
        ensure!(
            serves(&two.host)?,
            "the certificate of {member} does not cover {two}"
        );
        ensure!(!serves(&one.host)?, "{member} kept {one}");
    }
    through(&members, &two, "second")?;
    // Update the file to the new endpoint.
    fleet.apply(&text(&two), FORM)?;
    endpoint::wait_converged(&fleet, CLUSTER, &two)
}

/// A value written through the load balancer can be read from every member.
fn through(members: &[&Host], endpoint: &Target, value: &str) -> Result<()> {
    etcd::put(
        members[0],
        Some(&format!("https://{endpoint}")),
        "key",
        value,
    )?;
    for member in members {
        ensure!(etcd::get(member, None, "key")? == value, "{member}");
    }
    Ok(())
}

/// The cluster is healthy, its members advertise IPv6 URLs, and the load balancers reach them.
fn on_ipv6(fleet: &Fleet, members: &[&Host]) -> Result<()> {
    let status = fleet.wait_health(CLUSTER, "healthy", SOON)?;
    ensure!(status["etcd"]["failure_tolerance"] == 1, "{status}");
    for seen in etcd::members(members[0])? {
        let host = fleet.node(&seen.name)?;
        let url = format!("https://[{}]:2380", host.ip6());
        ensure!(seen.peer_url == url, "{seen:?}");
        let mine = format!("https://[{}]:2379", host.ip6());
        etcd::etcdctl(host, Some(&mine), &["endpoint", "health"])?;
    }
    // A load balancer that was just reloaded has not checked its backends yet.
    eventually(SOON, "both load balancers to find all up", || {
        Ok((ensure_backends(fleet, &MEMBERS)? == 2).then_some(()))
    })
}
