//! An external load balancer in front of control planes: forming behind it, refusing faulty ones, and rotating to
//! another.

use crate::external::moves;
use crate::formation::hosts;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::rotation::{CLUSTER, MEMBERS};
use anyhow::{Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::product::haproxy::{self, Listener};
use quorate_tests::product::load::{Access, Target};
use quorate_tests::product::{endpoint, kubernetes};

const RIGHT: u16 = 6443;
const WITHOUT_N3: u16 = 7002;
const TERMINATING: u16 = 7004;
const SECOND: u16 = 7006;

#[test]
#[ignore = "runs in tests/run full"]
fn an_external_load_balancer_serves_control_planes() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "w1"])?;
    let balancer = fleet.lab.host("balancer")?;
    haproxy::install(&fleet.lab, &balancer)?;
    let members = hosts(&fleet, &MEMBERS)?;
    haproxy::serve(
        &balancer,
        &[
            api_listener(RIGHT, &members),
            api_listener(WITHOUT_N3, &members[..2]),
            Listener {
                terminates: true,
                ..api_listener(TERMINATING, &members)
            },
            api_listener(SECOND, &members),
        ],
    )?;
    let at = |port| Target::ip(&balancer, port);
    let right = at(RIGHT).to_string();
    let file = kubernetes::file_external(&fleet, CLUSTER, &right, &MEMBERS, &["w1"])?;
    fleet.apply(&file, FORM)?;
    let all = ["n1", "n2", "n3", "w1"];
    all_ready(&fleet, &all)?;

    for (port, why) in [
        (WITHOUT_N3, "never leads to n3"),
        (TERMINATING, "does not pass TLS through"),
    ] {
        let printed = endpoint::refused_external(&fleet, CLUSTER, &at(port))?;
        ensure!(printed.contains(why), "{port}: no {why:?} in: {printed}");
        endpoint::wait_converged(&fleet, CLUSTER, &at(RIGHT))?;
    }
    let access = Access::kubernetes(members[0])?;
    moves(&fleet, &access, &at(RIGHT), &at(SECOND))?;
    all_ready(&fleet, &all)
}

/// A correct listener for API servers.
fn api_listener<'a>(port: u16, members: &[&'a Host]) -> Listener<'a> {
    Listener {
        member_port: 6443,
        ..Listener::right(port, members)
    }
}
