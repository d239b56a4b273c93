//! Rotates endpoints under load. No request fails, no watch ends, and no reference to the old endpoint remains.

use crate::formation::{FORM, fleet_alone, hosts};
use anyhow::{Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures, serves_as};
use quorate_tests::product::{Fleet, endpoint, file};
use std::net::SocketAddr;
use std::time::Duration;

pub const CLUSTER: &str = "prod";
pub const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
/// [`SOME`] requests take a second and a half on an idle machine.
pub const ANSWERED: Duration = Duration::from_secs(30);
/// Enough requests to use every address, persistent connection and member many times.
pub const SOME: u64 = 150;

/// A cluster file with three members and two load balancers, at this endpoint.
pub fn behind(fleet: &Fleet, endpoint: &Target) -> Result<String> {
    let members = hosts(fleet, &MEMBERS)?;
    let balancers = hosts(fleet, &["lb1", "lb2"])?;
    let endpoint = endpoint.to_string();
    Ok(file::etcd_at(
        CLUSTER,
        Some(&endpoint),
        &members,
        &balancers,
    ))
}

pub fn balancer(fleet: &Fleet, name: &str) -> Result<Target> {
    Ok(Target::ip(fleet.node(name)?, 2379))
}

/// Clients use both addresses for as long as both must serve: from when the new one is verified until the soak starts.
pub fn move_clients(fleet: &Fleet, load: &Load, from: &Target, to: &Target) -> Result<()> {
    endpoint::reached(fleet, CLUSTER, "switch")?;
    load.through(to)?;
    endpoint::reached(fleet, CLUSTER, "soak")?;
    leave(load, from)
}

pub fn leave(load: &Load, from: &Target) -> Result<()> {
    load.answered(SOME, ANSWERED)?;
    load.not_through(from)
}

/// Every member's certificate covers the new name, and covers the old one only if that is the member's own address.
pub fn names(fleet: &Fleet, access: &Access, new: &Target, old: &Target) -> Result<()> {
    for member in hosts(fleet, &MEMBERS)? {
        let at = SocketAddr::from((member.ip(), access.port()));
        let serves = |name: &str| serves_as(&fleet.lab, access, at, name);
        let own = |target: &Target| target.host == member.ip().to_string();
        ensure!(
            serves(&new.host)?,
            "the certificate of {member} does not cover {new}"
        );
        ensure!(
            serves(&old.host)? == own(old),
            "{member} kept the dropped {old}, or lost its own address"
        );
        ensure!(serves(member.name())?, "{member} has lost its own name");
    }
    Ok(())
}

/// Rotates from `from` to `to` with clients on both, and drops the old address once they have left it.
pub fn rotate(
    fleet: &Fleet,
    access: &Access,
    load: &Load,
    from: &Target,
    to: &Target,
) -> Result<()> {
    println!("{from} -> {to}");
    let operation = endpoint::begin(fleet, CLUSTER, to, endpoint::HELD)?;
    move_clients(fleet, load, from, to)?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    settled(fleet, access, load, from, to)
}

fn settled(fleet: &Fleet, access: &Access, load: &Load, from: &Target, to: &Target) -> Result<()> {
    endpoint::wait_converged(fleet, CLUSTER, to)?;
    names(fleet, access, to, from)?;
    load.answered(SOME, ANSWERED)?;
    let counts = load.counts();
    println!("{from} -> {to}: {counts}");
    ensure_no_failures(&counts, SOME)
}

#[test]
#[ignore = "runs in tests/run full"]
fn an_endpoint_moves_between_a_member_load_balancers_and_names() -> Result<()> {
    let fleet = fleet_alone(&["n1", "n2", "n3", "lb1", "lb2"])?;
    let members: Vec<&Host> = hosts(&fleet, &MEMBERS)?;
    fleet.apply(&file::etcd(CLUSTER, &members, None), FORM)?;
    let (n1, lb1, lb2) = (
        Target::ip(members[0], 2379),
        balancer(&fleet, "lb1")?,
        balancer(&fleet, "lb2")?,
    );
    let access = Access::etcd(&fleet, CLUSTER)?;
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(&n1))?;
    // Adding the load balancers does not change the endpoint.
    fleet.apply(&behind(&fleet, &n1)?, FORM)?;
    endpoint::wait_converged(&fleet, CLUSTER, &n1)?;

    // The soak ends automatically once nothing has connected to the old address for a while.
    println!("{n1} -> {lb1}");
    let operation = endpoint::begin(&fleet, CLUSTER, &lb1, "5s")?;
    move_clients(&fleet, &load, &n1, &lb1)?;
    endpoint::finish(&fleet, &operation)?;
    settled(&fleet, &access, &load, &n1, &lb1)?;

    rotate(&fleet, &access, &load, &lb1, &lb2)?;

    // Names that every host and the coordinator resolve.
    let one = Target::name("one.lab", 2379, fleet.node("lb1")?);
    let two = Target::name("two.lab", 7379, fleet.node("lb2")?);
    for name in [&one, &two] {
        fleet.lab.alias(&name.host, &[name.at])?;
    }
    rotate(&fleet, &access, &load, &lb2, &one)?;
    rotate(&fleet, &access, &load, &one, &two)?;
    ensure_no_failures(&load.finish()?, SOME)?;

    // Update the file to the new endpoint. The old address would be refused.
    fleet.apply(&behind(&fleet, &two)?, FORM)?;
    endpoint::wait_converged(&fleet, CLUSTER, &two)
}
