//! Rotates endpoints under load. No request fails, no watch ends, and no reference to the old endpoint remains.

use crate::support::fleets::{CLUSTER, MEMBERS, hosts};
use crate::support::traffic::{ANSWERED, SOME, ensure_undisturbed};
use anyhow::{Result, ensure};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures, serves_as};
use quorate_tests::product::{Fleet, endpoint};
use std::net::SocketAddr;

/// Clients use both addresses for as long as both must serve: from when the new one is verified until the soak starts.
pub fn move_clients(fleet: &Fleet, load: &Load, from: &Target, to: &Target) -> Result<()> {
    endpoint::reached(fleet, CLUSTER, "switch")?;
    load.through(to)?;
    endpoint::reached(fleet, CLUSTER, "soak")?;
    leave_address(load, from)
}

pub fn leave_address(load: &Load, from: &Target) -> Result<()> {
    load.answered(SOME, ANSWERED)?;
    load.not_through(from)
}

/// Every member's certificate covers the new name, and covers the old one only if that is the member's own address.
pub fn ensure_names(fleet: &Fleet, access: &Access, new: &Target, old: &Target) -> Result<()> {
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
    ensure_rotated(fleet, access, load, from, to)
}

pub fn ensure_rotated(
    fleet: &Fleet,
    access: &Access,
    load: &Load,
    from: &Target,
    to: &Target,
) -> Result<()> {
    endpoint::wait_converged(fleet, CLUSTER, to)?;
    ensure_names(fleet, access, to, from)?;
    load.answered(SOME, ANSWERED)?;
    let counts = load.counts();
    println!("{from} -> {to}: {counts}");
    ensure_no_failures(&counts, SOME)
}

pub fn rotate_to_external(
    fleet: &Fleet,
    access: &Access,
    from: &Target,
    to: &Target,
) -> Result<()> {
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(from))?;
    let operation = endpoint::begin_external(fleet, CLUSTER, to, endpoint::HELD)?;
    move_clients(fleet, &load, from, to)?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    endpoint::wait_converged(fleet, CLUSTER, to)?;
    ensure_undisturbed(load)
}
