//! Rotates the endpoint of a real three-node cluster between load balancers under load: first with quorate, then with
//! the manual procedure on the same hosts.

use super::plain;
use super::report::{Method, Rotation};
use super::timeline::{Timeline, lasted};
use crate::bench::testbed::on_each;
use crate::lab::{Host, Lab, eventually};
use crate::product::load::{Access, Counts, Load, Target, serves_as};
use crate::product::{Fleet, endpoint, etcd, file, haproxy, kubernetes};
use anyhow::{Context, Result};
use serde_json::Value;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const CLUSTER: &str = "bench";
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
const BALANCERS: [&str; 2] = ["lb1", "lb2"];
/// The unmanaged load balancer for the manual procedure.
const BY_HAND: &str = "lb3";
/// Packages are fetched and images imported on two cores.
const FORM: Duration = Duration::from_secs(900);
/// The minimum number of requests per method, enough to detect one failure in ten thousand.
const REQUESTS: u64 = 10_000;
const ANSWERED: Duration = Duration::from_secs(120);
/// The number of responses before the rotation starts, enough to reach every member.
const BEFORE: u64 = 500;
/// The limit for a restarted service to return.
pub const BACK: Duration = Duration::from_secs(300);

#[derive(Clone, Copy)]
pub struct Clients {
    /// Requests per second.
    pub rate: u32,
    /// One in this many requests opens a new connection.
    pub handshake_every: NonZeroUsize,
}

pub struct Testbed {
    pub fleet: Fleet,
    pub access: Access,
    pub kubernetes: bool,
    clients: Clients,
}

impl Testbed {
    fn form(folder: Option<&Path>, clients: Clients) -> Result<Self> {
        let lab = Lab::open_with_syncs()?;
        let names: Vec<&str> = MEMBERS.into_iter().chain(BALANCERS).collect();
        println!("forming three control planes behind a load balancer (not timed)");
        let (fleet, access) = match folder {
            Some(_) => {
                let debs = lab.debs(&["haproxy"])?;
                let fleet = Fleet::new(lab, &names)?;
                fleet.add_artifacts(&debs)?;
                kubernetes::add_artifacts(&fleet)?;
                let lb1 = Target::ip(fleet.node("lb1")?, 6443).to_string();
                let text =
                    kubernetes::file_at(&fleet, CLUSTER, Some(&lb1), &MEMBERS, &[], &BALANCERS)?;
                fleet.apply(&text, FORM)?;
                has_started(fleet.node("n1")?)?;
                let access = Access::kubernetes(fleet.node("n1")?)?;
                (fleet, access)
            }
            None => {
                let debs = lab.debs(&["etcd-server", "etcd-client", "haproxy"])?;
                let fleet = Fleet::new(lab, &names)?;
                fleet.add_artifacts(&debs)?;
                let hosts = |names: &[&str]| -> Result<Vec<&Host>> {
                    names.iter().map(|name| fleet.node(name)).collect()
                };
                let lb1 = Target::ip(fleet.node("lb1")?, 2379).to_string();
                let text =
                    file::etcd_at(CLUSTER, Some(&lb1), &hosts(&MEMBERS)?, &hosts(&BALANCERS)?);
                fleet.apply(&text, FORM)?;
                let access = Access::etcd(&fleet, CLUSTER)?;
                (fleet, access)
            }
        };
        Ok(Testbed {
            fleet,
            access,
            kubernetes: folder.is_some(),
            clients,
        })
    }

    pub fn port(&self) -> u16 {
        if self.kubernetes { 6443 } else { 2379 }
    }

    pub fn members(&self) -> Result<Vec<Host>> {
        let hosts = MEMBERS.iter().map(|name| self.fleet.node(name).cloned());
        hosts.collect()
    }

    /// Whether this member is healthy and its certificate covers the name.
    pub fn serves(&self, member: &Host, name: &str) -> Result<bool> {
        let at = SocketAddr::from((member.ip(), self.port()));
        if !serves_as(&self.fleet.lab, &self.access, at, name)? {
            return Ok(false);
        }
        match self.kubernetes {
            true => kubernetes::kubectl(member, &["get", "--raw", "/readyz"]).map(|_| true),
            false => etcd::etcdctl(member, None, &["endpoint", "health"]).map(|_| true),
        }
    }
}

/// Waits for the controllers and DNS of a new cluster, so that their startup is not measured.
fn has_started(member: &Host) -> Result<()> {
    eventually(FORM, "all pods to be ready", || {
        let listed = kubernetes::kubectl(member, &["get", "pods", "-A", "--no-headers"])?;
        let all_there = listed.matches("kube-scheduler-").count() == MEMBERS.len();
        Ok((all_there && !listed.contains(" 0/")).then_some(()))
    })
}

pub fn measure(folder: Option<&Path>, clients: Clients) -> Result<Vec<Rotation>> {
    let testbed = Testbed::form(folder, clients)?;
    let target = |name: &str| anyhow::Ok(Target::ip(testbed.fleet.node(name)?, testbed.port()));
    let (lb1, lb2) = (target("lb1")?, target("lb2")?);
    endpoint::wait_converged(&testbed.fleet, CLUSTER, &lb1)?;
    let by_quorate = by_quorate(&testbed, &lb1, &lb2)?;
    println!("{by_quorate}\n{}", by_quorate.counts);
    let by_hand = by_hand(&testbed, &lb2)?;
    println!("{by_hand}");
    Ok(vec![by_quorate, by_hand])
}

fn by_quorate(testbed: &Testbed, from: &Target, to: &Target) -> Result<Rotation> {
    let fleet = &testbed.fleet;
    let load = begin_load(testbed, from)?;
    let begun_ms = now_ms()?;
    let operation = endpoint::begin(fleet, CLUSTER, to, endpoint::HELD)?;
    endpoint::reached(fleet, CLUSTER, "switch")?;
    load.through(to)?;
    endpoint::reached(fleet, CLUSTER, "soak")?;
    // The soak gives clients time to move.
    enough(&load)?;
    load.not_through(from)?;
    let asked_ms = now_ms()?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::wait_converged(fleet, CLUSTER, to)?;
    let timeline = timeline(fleet, &operation)?;
    let moved = lasted(begun_ms, timeline.entered("soak")?);
    Ok(Rotation {
        method: Method::Quorate,
        wall: moved + lasted(asked_ms, timeline.finished_ms),
        before_clients_move: moved,
        stages: timeline.stages(),
        counts: end_load(load)?,
    })
}

/// The hosts share this machine's clock.
fn now_ms() -> Result<i64> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(i64::try_from(since.as_millis())?)
}

fn timeline(fleet: &Fleet, operation: &str) -> Result<Timeline> {
    let audit = fleet.json(&["audit", "--limit", "100"])?;
    let entries = audit["entries"].as_array().context("no entries")?;
    let entry = |it: &Value| Some((it["what"].as_str()?.to_owned(), it["unix_ms"].as_i64()?));
    let entries: Vec<_> = entries.iter().filter_map(entry).collect();
    let operations = fleet.json(&["operation", "list"])?;
    let operations = operations["operations"].as_array();
    let this = operations.and_then(|all| all.iter().find(|it| it["id"] == operation));
    let this = this.with_context(|| format!("no operation {operation}"))?;
    let time = |key: &str| this[key].as_i64().unwrap_or_default();
    Timeline::read(&entries, time("started_unix_ms"), time("finished_unix_ms"))
}

fn by_hand(testbed: &Testbed, from: &Target) -> Result<Rotation> {
    let members = testbed.members()?;
    stop_product(&testbed.fleet)?;
    let balancer = testbed.fleet.lab.host(BY_HAND)?;
    haproxy::install(&testbed.fleet.lab, &balancer)?;
    let right = haproxy::Listener {
        member_port: testbed.port(),
        ..haproxy::Listener::right(testbed.port(), &members.iter().collect::<Vec<_>>())
    };
    haproxy::serve(&balancer, &[right])?;
    let to = Target::ip(&balancer, testbed.port());
    let load = begin_load(testbed, from)?;
    let begun = Instant::now();
    plain::rotate(testbed, &members, from, &to)?;
    on_each(&members, |member| {
        eventually(BACK, &format!("{member} to serve {to}"), || {
            Ok(testbed.serves(member, &to.host)?.then_some(()))
        })
    })?;
    let wall = begun.elapsed();
    load.through(&to)?;
    load.not_through(from)?;
    Ok(Rotation {
        method: Method::Plain,
        wall,
        before_clients_move: wall,
        stages: Vec::new(),
        counts: end_load(load)?,
    })
}

fn begin_load(testbed: &Testbed, through: &Target) -> Result<Load> {
    let load = Load::start(
        &testbed.fleet.lab,
        testbed.access.clone(),
        std::slice::from_ref(through),
    )?;
    load.handshake_every(testbed.clients.handshake_every);
    load.at_rate(testbed.clients.rate);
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

/// Stops quorate, so that it neither helps nor undoes the manual procedure.
fn stop_product(fleet: &Fleet) -> Result<()> {
    let stop = |host: &Host, unit: &str| host.ok(["systemctl", "stop", unit]).map(drop);
    stop(&fleet.coordinator, "quorate-coordinator.service")?;
    let all: Result<()> = fleet
        .nodes
        .iter()
        .try_for_each(|host| stop(host, "quorate-agent.service"));
    all.context("cannot stop quorate")
}
