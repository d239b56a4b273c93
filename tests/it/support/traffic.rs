//! Clients that use a cluster while it changes.

use anyhow::{Context, Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::load::{Access, Counts, Load, Target, ensure_no_failures};
use std::net::SocketAddr;
use std::time::Duration;

/// [`SOME`] requests take a second and a half on an idle machine.
pub const ANSWERED: Duration = Duration::from_secs(30);
/// Enough requests to use every address, persistent connection and member many times.
pub const SOME: u64 = 150;

/// Reads and writes through `target`, with the credentials of the control plane `from`.
pub fn start_load(fleet: &Fleet, from: &str, target: &Target) -> Result<(Access, Load)> {
    let access = Access::kubernetes(fleet.node(from)?)?.writing();
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(target))?;
    // Two cores can serve this much while one of three control planes starts.
    load.at_rate(20);
    load.handshake_every(10.try_into()?);
    load.answered(20, ANSWERED)?;
    Ok((access, load))
}

/// Runs `change` while clients read and write through the endpoint in the cluster's file.
pub fn without_failed_requests(fleet: &Fleet, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let text = fleet.applied()?;
    let endpoint = text.lines().find_map(|it| it.strip_prefix("endpoint: "));
    let at: SocketAddr = endpoint.context("the file has no endpoint")?.parse()?;
    without_failed_requests_at(fleet, &Target::at(at.ip(), at.port()), change)
}

pub fn without_failed_requests_at(
    fleet: &Fleet,
    target: &Target,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (_, load) = start_load(fleet, "n1", target)?;
    change().with_context(|| format!("the load so far: {}", load.counts()))?;
    finish_without_failures(load)
}

/// Stops the load once [`SOME`] more requests have succeeded, and checks it with [`ensure_none_failed`].
pub fn finish_without_failures(load: Load) -> Result<()> {
    load.answered(SOME, ANSWERED)?;
    ensure_none_failed(&load.finish()?)
}

/// Checks that no request failed. Watches may end, because each is tied to one member.
pub fn ensure_none_failed(counts: &Counts) -> Result<()> {
    println!("{counts}");
    ensure!(counts.failed == 0, "requests failed: {counts}");
    ensure!(counts.ok >= SOME, "too few requests: {counts}");
    Ok(())
}

/// Stops the load once [`SOME`] more requests have succeeded, and checks that none failed and that no watch ended.
pub fn ensure_undisturbed(load: Load) -> Result<()> {
    load.answered(SOME, ANSWERED)?;
    let counts = load.finish()?;
    println!("{counts}");
    ensure_no_failures(&counts, SOME)
}
