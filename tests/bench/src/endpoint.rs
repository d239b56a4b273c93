//! `tests/run bench endpoint`: moves three control planes from one load balancer to another under load, with quorate and with the
//! [`manual`] procedure. Each run gets a fresh cluster. quorate's time excludes the soak, which lasts until the clients have moved.

mod manual;

use super::pairs::{Figures, Method, compare, under_load};
use super::{CLUSTER, LONG, NODES};
use anyhow::{Context, Result};
use quorate_agent::host::clock::now_ms;
use quorate_tests::lab::{Host, Lab, each, eventually};
use quorate_tests::product::load::{Access, Counts, Load, Target, serves_as};
use quorate_tests::product::{Fleet, endpoint, haproxy, kubernetes};
use serde_json::Value;
use std::time::{Duration, Instant};

const PORT: u16 = 6443;
const BALANCERS: [&str; 2] = ["lb1", "lb2"];
/// The unmanaged load balancer for the manual procedure.
const BY_HAND: &str = "lb3";
/// The minimum number of requests per method, enough to detect one failure in ten thousand.
const REQUESTS: u64 = 10_000;
const ANSWERED: Duration = Duration::from_secs(120);
/// The number of responses before the rotation starts, enough to reach every member.
const BEFORE: u64 = 500;
/// The limit for a restarted service to return.
const BACK: Duration = Duration::from_secs(300);
/// One in this many requests opens a new connection.
const HANDSHAKE_EVERY: usize = 10;

/// `rate` is the clients' requests per second.
pub fn run(pairs: u32, rate: u32) -> Result<()> {
    compare("endpoint", pairs, "seconds", |method| measure(method, rate))
}

fn measure(method: Method, rate: u32) -> Result<Figures> {
    println!("forming three control planes behind a load balancer (not timed)");
    let hosts = [&NODES[..], &BALANCERS].concat();
    let fleet = kubernetes::fleet(Lab::open_with_syncs()?, &hosts)?;
    let [lb1, lb2] = BALANCERS.map(|name| anyhow::Ok(Target::ip(fleet.node(name)?, PORT)));
    let lb1 = lb1?;
    let lb2 = lb2?;
    let first = lb1.to_string();
    let text = kubernetes::file_at(&fleet, CLUSTER, Some(&first), &NODES, &[], &BALANCERS)?;
    fleet.apply(&text, LONG)?;
    has_started(fleet.node(NODES[0])?)?;
    let access = Access::kubernetes(fleet.node(NODES[0])?)?;
    endpoint::wait_converged(&fleet, CLUSTER, &lb1)?;
    match method {
        Method::Baseline => by_hand(&fleet, &access, rate, &lb1),
        Method::Quorate => with_quorate(&fleet, &access, rate, &lb1, &lb2),
    }
}

/// Waits for the controllers and DNS of a new cluster, so that their startup is not measured.
fn has_started(member: &Host) -> Result<()> {
    eventually(LONG, "all pods to be ready", || {
        let listed = kubernetes::kubectl(member, &["get", "pods", "-A", "--no-headers"])?;
        let all_there = listed.matches("kube-scheduler-").count() == NODES.len();
        Ok((all_there && !listed.contains(" 0/")).then_some(()))
    })
}

fn with_quorate(
    fleet: &Fleet,
    access: &Access,
    rate: u32,
    from: &Target,
    to: &Target,
) -> Result<Figures> {
    let load = begin_load(fleet, access, rate, from)?;
    // The hosts share this machine's clock.
    let begun_ms = now_ms();
    let operation = endpoint::begin(fleet, CLUSTER, to, endpoint::HELD)?;
    endpoint::reached(fleet, CLUSTER, "switch")?;
    load.through(to)?;
    endpoint::reached(fleet, CLUSTER, "soak")?;
    // The soak gives clients time to move.
    enough(&load)?;
    load.not_through(from)?;
    let asked_ms = now_ms();
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    endpoint::wait_converged(fleet, CLUSTER, to)?;
    let (soak_ms, finished_ms) = soak_and_end(fleet, &operation)?;
    let wall = Duration::from_millis(((soak_ms - begun_ms) + (finished_ms - asked_ms)).try_into()?);
    Ok(under_load(wall, &end_load(load)?))
}

/// When the rotation entered its soak and when it ended. The times are the coordinator's, so polling adds no error.
fn soak_and_end(fleet: &Fleet, operation: &str) -> Result<(i64, i64)> {
    let time = |list: &Value, key: &str, value: &str, field: &str| {
        let found = list.as_array()?.iter().find(|it| it[key] == value)?;
        found[field].as_i64()
    };
    let audit = fleet.json(&["audit", "--limit", "100"])?;
    let soak = time(&audit["entries"], "what", "endpoint-soak", "unix_ms");
    let listed = fleet.json(&["operation", "list"])?;
    let end = time(&listed["operations"], "id", operation, "finished_unix_ms");
    Ok((
        soak.context("the audit log has no soak")?,
        end.filter(|it| *it > 0)
            .context("the rotation has not ended")?,
    ))
}

fn by_hand(fleet: &Fleet, access: &Access, rate: u32, from: &Target) -> Result<Figures> {
    let members = NODES.iter().map(|name| fleet.node(name).cloned());
    let members = members.collect::<Result<Vec<Host>>>()?;
    super::control_quorate(fleet, "stop")?;
    let balancer = fleet.lab.host(BY_HAND)?;
    haproxy::install(&fleet.lab, &balancer)?;
    let listener = haproxy::Listener {
        member_port: PORT,
        ..haproxy::Listener::right(PORT, &members.iter().collect::<Vec<_>>())
    };
    haproxy::serve(&balancer, &[listener])?;
    let to = Target::ip(&balancer, PORT);
    let load = begin_load(fleet, access, rate, from)?;
    let begun = Instant::now();
    manual::rotate(&members, from, &to)?;
    each(&members, |member| {
        eventually(BACK, &format!("{member} to serve {to}"), || {
            kubernetes::kubectl(member, &["get", "--raw", "/readyz"])?;
            let covered = serves_as(&fleet.lab, access, (member.ip(), PORT).into(), &to.host)?;
            Ok(covered.then_some(()))
        })
    })?;
    let wall = begun.elapsed();
    load.through(&to)?;
    load.not_through(from)?;
    Ok(under_load(wall, &end_load(load)?))
}

fn begin_load(fleet: &Fleet, access: &Access, rate: u32, through: &Target) -> Result<Load> {
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(through))?;
    load.handshake_every(HANDSHAKE_EVERY.try_into()?);
    load.at_rate(rate);
    load.answered(BEFORE, ANSWERED)?;
    Ok(load)
}

fn end_load(load: Load) -> Result<Counts> {
    enough(&load)?;
    load.finish()
}

fn enough(load: &Load) -> Result<()> {
    let missing = REQUESTS.saturating_sub(load.counts().sent);
    load.answered(missing.max(BEFORE), ANSWERED)
}
