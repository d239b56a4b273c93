//! Compares a small fleet's costs with `recorded.json`, as ratios that hold on any machine.
//!
//! The unit is a status call, which system calls and a busy machine slow down as much as the other work. A handshake in memory is
//! hardly affected by either, so only the status call itself is compared with it, and with more room.
//!
//! When a ratio changes for a good reason, replace that file with the output of `tests/run bench fleet --quick`. The
//! values are from an unoptimized build, as the tests use.

use super::orders::Signer;
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use crate::loadgen::fleet::Node;
use crate::loadgen::{Durations, Fleet};
use anyhow::{Result, ensure};
use nix::time::{ClockId, clock_gettime};
use quorate_pki::{Ca, Leaf, Name, TlsMaterial, Usage, client_config, mutual_server_config};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

const RECORDED: &str = include_str!("recorded.json");
/// The baseline fleet, so that the coordinator's fixed cost is not counted.
const FIRST: usize = 50;
const MORE: usize = 200;
const REDIALS: usize = 2;
const ORDERS: usize = 200;
const CALLS: usize = 400;
const HANDSHAKES: usize = 200;
/// Time for handshake buffers to be freed.
const SETTLED: Duration = Duration::from_secs(1);
const JOINED: Duration = Duration::from_secs(60);
/// The tolerance of a ratio that is not recorded yet.
const ROOM: f64 = 2.0;

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Recorded {
    value: f64,
    /// Up to this multiple of `value` counts as noise.
    room: f64,
}

pub struct Ratio {
    what: &'static str,
    now: f64,
    recorded: Recorded,
}

pub fn run(out: Option<PathBuf>) -> Result<()> {
    let ratios = measure()?;
    let out = out.unwrap_or_else(|| crate::bench::default_out("fleet-quick.json"));
    crate::bench::write_json(&out, &document(&ratios))?;
    println!("as JSON: {}", out.display());
    evaluate(&ratios)
}

/// Measures and prints the ratios.
pub fn measure() -> Result<Vec<Ratio>> {
    let recorded: BTreeMap<String, Recorded> = serde_json::from_str(RECORDED)?;
    let mut ratios = Vec::new();
    let mut take = |what: &'static str, now: f64| {
        let unknown = Recorded {
            value: 0.0,
            room: ROOM,
        };
        let recorded = recorded.get(what).copied().unwrap_or(unknown);
        let ratio = Ratio {
            what,
            now,
            recorded,
        };
        println!("{ratio}");
        ratios.push(ratio);
    };
    let mut fleet = Fleet::start(Durations::AT_ONCE)?;
    let nodes = cluster::nodes(FIRST + MORE - CONTROL_PLANES);
    let (first, more) = nodes.split_at(FIRST);
    take(
        "KiB of memory a session",
        session_kib(&mut fleet, first, more)?,
    );
    let reconnects = cpu(&fleet, || {
        let names = || more.iter().map(|node| node.name.as_str());
        (0..REDIALS).try_for_each(|_| fleet.redial(names()))
    })?;
    apply(&fleet, &nodes[..CONTROL_PLANES])?;
    let order = cpu(&fleet, || ask(&fleet))? / ORDERS as f64;
    let call = cpu(&fleet, || call(&fleet))? / CALLS as f64;
    take(
        "CPU of a status, in handshakes",
        call / handshake()?.as_secs_f64(),
    );
    let reconnect = reconnects / (REDIALS * MORE) as f64;
    take("CPU of a reconnect, in status calls", reconnect / call);
    take("CPU of an order, in status calls", order / call);
    let few = cpu(&fleet, || apply(&fleet, first))? / (FIRST - CONTROL_PLANES) as f64;
    let many = cpu(&fleet, || apply(&fleet, &nodes))? / MORE as f64;
    take("CPU of a join, in status calls", many / call);
    take("CPU of a join, of that in a small cluster", many / few);
    let operator = fleet.operator.clone();
    let check = cpu(&fleet, || {
        fleet
            .block_on(async move { operator.check().await })?
            .map(drop)
    })?;
    take(
        "CPU of a node's check, in status calls",
        check / nodes.len() as f64 / call,
    );
    Ok(ratios)
}

pub fn evaluate(ratios: &[Ratio]) -> Result<()> {
    let over: Vec<String> = ratios
        .iter()
        .filter(|it| it.now > it.most())
        .map(Ratio::to_string)
        .collect();
    ensure!(
        over.is_empty(),
        "above the recorded limit: {}",
        over.join("; ")
    );
    Ok(())
}

/// The ratios in the format of `recorded.json`.
fn document(ratios: &[Ratio]) -> BTreeMap<&'static str, Recorded> {
    let ratios = ratios.iter().map(|it| {
        let value = (it.now * 100.0).round() / 100.0;
        (
            it.what,
            Recorded {
                value,
                ..it.recorded
            },
        )
    });
    ratios.collect()
}

impl Ratio {
    fn most(&self) -> f64 {
        self.recorded.value * self.recorded.room
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, now, recorded, most) = (self.what, self.now, self.recorded.value, self.most());
        write!(
            f,
            "{what}: {now:.2} (recorded {recorded:.2}, at most {most:.2})"
        )
    }
}

fn ask(fleet: &Fleet) -> Result<()> {
    let signer = Signer::new(fleet)?;
    fleet
        .block_on(async move { signer.sign_repeatedly(ORDERS).await })?
        .map(drop)
}

fn call(fleet: &Fleet) -> Result<()> {
    let operator = fleet.operator.clone();
    fleet.block_on(async move {
        for _ in 0..CALLS {
            operator.status(cluster::NAME).await?;
        }
        Ok(())
    })?
}

fn session_kib(fleet: &mut Fleet, first: &[Node], more: &[Node]) -> Result<f64> {
    fleet.add(first)?;
    sleep(SETTLED);
    let before = fleet.coordinator.usage()?.resident;
    fleet.add(more)?;
    sleep(SETTLED);
    let after = fleet.coordinator.usage()?.resident;
    Ok(after.saturating_sub(before) as f64 / 1024.0 / more.len() as f64)
}

fn apply(fleet: &Fleet, nodes: &[Node]) -> Result<()> {
    let (operator, file) = (fleet.operator.clone(), cluster::file(nodes, 0));
    fleet.block_on(async move { operator.apply(&file, JOINED).await })?
}

/// The coordinator's CPU seconds during `work`.
fn cpu(fleet: &Fleet, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let before = fleet.coordinator.usage()?.cpu;
    work()?;
    let used = fleet.coordinator.usage()?.cpu.saturating_sub(before);
    Ok(used.as_secs_f64())
}

/// The CPU time of both sides of one in-memory handshake, with the coordinator's TLS settings.
fn handshake() -> Result<Duration> {
    let now = SystemTime::now();
    let validity = Duration::from_secs(3600);
    let ca = Ca::create("bench", validity, now)?;
    let leaf = Leaf {
        common_name: "bench".to_owned(),
        organization: Vec::new(),
        names: vec![Name::Dns("localhost".to_owned())],
        uri: None,
        usage: Usage::Both,
        validity,
    };
    let pair = ca.issue(&leaf, now)?;
    let material = TlsMaterial {
        cert_chain_pem: pair.issued.cert_pem,
        key_pem: pair.key_pem,
        ca_bundle_pem: ca.cert_pem().to_owned(),
    };
    let server = Arc::new(mutual_server_config(&material, None)?);
    let client = Arc::new(client_config(&material)?);
    let begun = thread_time()?;
    for _ in 0..HANDSHAKES {
        shake_hands(&client, &server)?;
    }
    Ok((thread_time()? - begun) / u32::try_from(HANDSHAKES)?)
}

fn shake_hands(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> Result<()> {
    let mut client = ClientConnection::new(Arc::clone(client), "localhost".try_into()?)?;
    let mut server = ServerConnection::new(Arc::clone(server))?;
    while client.is_handshaking() || server.is_handshaking() {
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes)?;
        server.read_tls(&mut bytes.as_slice())?;
        server.process_new_packets()?;
        bytes.clear();
        server.write_tls(&mut bytes)?;
        client.read_tls(&mut bytes.as_slice())?;
        client.process_new_packets()?;
    }
    Ok(())
}

fn thread_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other load on the machine can double a ratio, so one above its limit is measured up to three times.
    #[test]
    fn a_small_fleet_costs_what_was_recorded() {
        let mut lowest = measure().unwrap();
        for _ in 0..2 {
            if evaluate(&lowest).is_err() {
                for (ratio, again) in lowest.iter_mut().zip(measure().unwrap()) {
                    ratio.now = ratio.now.min(again.now);
                }
            }
        }
        evaluate(&lowest).unwrap();
    }

    #[test]
    fn only_ratios_above_the_limit_are_reported() {
        let ratio = |now| Ratio {
            what: "CPU of a call",
            now,
            recorded: Recorded {
                value: 2.0,
                room: 1.5,
            },
        };
        assert!(evaluate(&[ratio(2.9)]).is_ok());
        let refused = evaluate(&[ratio(1.0), ratio(3.1)]).unwrap_err().to_string();
        assert!(refused.contains("CPU of a call: 3.10"), "{refused}");
        assert!(!refused.contains("1.00"), "{refused}");
    }
}
