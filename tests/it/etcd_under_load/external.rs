//! External load balancers. quorate uses one only after verifying that it reaches every member of this cluster.

use crate::support::expect::ensure_apply_fails;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, etcd_fleet, hosts};
use crate::support::rotation::rotate_to_external;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::haproxy::Listener;
use quorate_tests::product::load::{Access, Target, certificate};
use quorate_tests::product::{Fleet, endpoint, etcd, file, haproxy};
use std::net::SocketAddr;
use std::time::Duration;

/// Time for the coordinator and the other members to notice that a member has stopped or returned.
const NOTICED: Duration = Duration::from_secs(90);
const RIGHT: u16 = 2379;
const SILENT: u16 = 7001;
const WITHOUT_N3: u16 = 7002;
const OTHER_CLUSTER: u16 = 7003;
const TERMINATING: u16 = 7004;
const UNCHECKED: u16 = 7005;
const SECOND: u16 = 7006;

struct Fixture {
    fleet: Fleet,
    /// Has no agent and is in no cluster file.
    balancer: Host,
}

impl Fixture {
    fn new() -> Result<Self> {
        let fleet = etcd_fleet(&["n1", "n2", "n3", "solo"])?;
        let balancer = fleet.lab.host("balancer")?;
        haproxy::install(&fleet.lab, &balancer)?;
        Ok(Fixture { fleet, balancer })
    }

    fn at(&self, port: u16) -> Target {
        Target::ip(&self.balancer, port)
    }

    fn file(&self) -> Result<String> {
        let endpoint = self.at(RIGHT).to_string();
        let text = file::Etcd {
            name: CLUSTER,
            endpoint: Some(&endpoint),
            members: &hosts(&self.fleet, &MEMBERS)?,
            external: true,
            ..file::Etcd::default()
        };
        Ok(text.text())
    }

    /// Configures all listeners. Each has one subtle fault, except the first and the last.
    fn all_ports(&self) -> Result<()> {
        let members = hosts(&self.fleet, &MEMBERS)?;
        let solo = self.fleet.node("solo")?;
        let listeners = [
            Listener::right(RIGHT, &members),
            Listener::right(WITHOUT_N3, &members[..2]),
            Listener::right(OTHER_CLUSTER, &[solo]),
            Listener {
                terminates: true,
                ..Listener::right(TERMINATING, &members)
            },
            Listener {
                checks: false,
                ..Listener::right(UNCHECKED, &members)
            },
            Listener::right(SECOND, &members),
        ];
        haproxy::serve(&self.balancer, &listeners)
    }

    /// The serving certificate of each of these members.
    fn certificates(&self, access: &Access, members: &[&str]) -> Result<Vec<Vec<u8>>> {
        let served = |member: &&Host| {
            let at = SocketAddr::from((member.ip(), 2379));
            certificate(&self.fleet.lab, access, at, member.name())
        };
        let members = hosts(&self.fleet, members)?;
        members.iter().map(served).collect()
    }

    /// Checks that a rotation to this port is refused with these words and changes nothing.
    fn refused(&self, access: &Access, members: &[&str], port: u16, why: &[&str]) -> Result<()> {
        let before = self.certificates(access, members)?;
        let printed = endpoint::refused_external(&self.fleet, CLUSTER, &self.at(port))?;
        for words in why {
            ensure!(
                printed.contains(words),
                "{port}: no {words:?} in: {printed}"
            );
        }
        println!("{port}: {printed}");
        let shown = endpoint::show(&self.fleet, CLUSTER)?;
        ensure!(shown["rotation"].is_null(), "{port}: {shown:#}");
        let endpoint = &shown["endpoint"];
        ensure!(endpoint["port"] == RIGHT, "{port}: {shown:#}");
        ensure!(
            before == self.certificates(access, members)?,
            "{port}: a member serves another certificate"
        );
        Ok(())
    }
}

pub fn an_external_load_balancer_is_verified_before_use() -> Result<()> {
    let fixture = Fixture::new()?;
    let solo = fixture.fleet.node("solo")?;
    let other = fixture
        .fleet
        .begin_apply(&file::etcd("other", &[solo], None))?;
    forms_only_once_all_backends_are_listed(&fixture)?;
    fixture.fleet.wait_operation(&other, FORM)?;
    let members = hosts(&fixture.fleet, &MEMBERS)?;
    fixture.all_ports()?;
    let access = Access::etcd(&fixture.fleet, CLUSTER)?;
    wrong_ones_are_refused(&fixture, &access)?;
    with_a_dead_member(&fixture, &access, members[2])?;
    rotate_to_external(
        &fixture.fleet,
        &access,
        &fixture.at(RIGHT),
        &fixture.at(SECOND),
    )
}

/// `apply` fails and names the missing backend. It succeeds once the backend is added.
fn forms_only_once_all_backends_are_listed(fixture: &Fixture) -> Result<()> {
    let fleet = &fixture.fleet;
    let text = fixture.file()?;
    let members = hosts(fleet, &MEMBERS)?;
    haproxy::serve(&fixture.balancer, &[Listener::right(RIGHT, &members[..2])])?;
    ensure_apply_fails(fleet, &text, &["never leads to n3"])?;

    haproxy::serve(&fixture.balancer, &[Listener::right(RIGHT, &members)])?;
    fleet.apply(&text, FORM)?;
    endpoint::wait_converged(fleet, CLUSTER, &fixture.at(RIGHT))?;
    let through = format!("https://{}", fixture.at(RIGHT));
    etcd::put(members[0], Some(&through), "through", "somebody else's")?;
    ensure!(etcd::get(members[1], None, "through")? == "somebody else's");
    Ok(())
}

fn wrong_ones_are_refused(fixture: &Fixture, access: &Access) -> Result<()> {
    for (port, why) in [
        (SILENT, "nothing listens there"),
        (WITHOUT_N3, "never leads to n3"),
        (OTHER_CLUSTER, "leads to another cluster"),
        (TERMINATING, "does not pass TLS through"),
    ] {
        fixture.refused(access, &MEMBERS, port, &[why])?;
    }
    Ok(())
}

/// A load balancer without health checks keeps forwarding to a dead member.
fn with_a_dead_member(fixture: &Fixture, access: &Access, dead: &Host) -> Result<()> {
    let fleet = &fixture.fleet;
    fleet.stop_agent_and_cut_power(dead)?;
    eventually(
        NOTICED,
        &format!("{dead} to be reported as disconnected"),
        || {
            let nodes = fleet.json(&["nodes"])?;
            let nodes = nodes["nodes"].as_array().context("no nodes")?.clone();
            let away =
                |one: &&serde_json::Value| one["name"] == dead.name() && one["connected"] == false;
            Ok(nodes.iter().find(away).map(|_| ()))
        },
    )?;
    fleet.wait_health(CLUSTER, "degraded", NOTICED)?;
    let failing = [
        "connections through the endpoint failed",
        "forwards to an unhealthy server",
    ];
    fixture.refused(access, &MEMBERS[..2], UNCHECKED, &failing)?;
    dead.boot()?;
    fleet.wait_health(CLUSTER, "healthy", NOTICED)?;
    // The load balancer has its own health check, which may notice the return later.
    let second = SocketAddr::from((fixture.balancer.ip(), SECOND));
    eventually(NOTICED, &format!("{second} to lead to {dead}"), || {
        certificate(&fleet.lab, access, second, dead.name()).map(Some)
    })
    .map(drop)
}
