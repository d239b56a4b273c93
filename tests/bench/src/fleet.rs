//! `tests/run bench fleet`: a coordinator's memory, CPU time and latency with thousands of simulated agents.

use crate::loadgen::Fleet;
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use anyhow::{Result, ensure};
use quorate_proto::limits::HEARTBEAT_SECONDS;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

const MIB: f64 = 1024.0 * 1024.0;
/// The wait after the last connection, for handshake memory to be freed.
const SETTLED: Duration = Duration::from_secs(5);
/// Covers one heartbeat and one report of every agent.
const IDLE: Duration = Duration::from_secs(HEARTBEAT_SECONDS as u64);
const ORDERS: usize = 1_000;

pub fn run(agents: usize) -> Result<()> {
    // Half of the agents join the cluster, which must have a worker.
    let least = 2 * (CONTROL_PLANES + 1);
    ensure!(agents >= least, "--agents must be at least {least}");
    let mut figures = BTreeMap::new();
    let mut note = |what: &'static str, value: f64| {
        println!("{what:50}{value:10.2}");
        figures.insert(what, value);
    };

    let nodes = cluster::nodes(agents - CONTROL_PLANES);
    let mut fleet = Fleet::new(&nodes)?;
    sleep(SETTLED);
    note(
        "memory, MiB",
        fleet.coordinator.usage()?.resident as f64 / MIB,
    );

    fleet.apply(&nodes[..CONTROL_PLANES], 0)?;
    let before = fleet.coordinator.usage()?.cpu;
    sleep(IDLE);
    let used = fleet.coordinator.usage()?.cpu.saturating_sub(before);
    note(
        "CPU when idle, % of a core",
        100.0 * used.div_duration_f64(IDLE),
    );

    let mut took = fleet.sign(ORDERS)?;
    took.sort_unstable();
    note(
        "an order and its result, p99, ms",
        took[ORDERS * 99 / 100 - 1].as_secs_f64() * 1000.0,
    );

    let begun = Instant::now();
    fleet.crash_coordinator()?;
    note(
        "all agents reconnected after a kill, s",
        begun.elapsed().as_secs_f64(),
    );

    let before = fleet.coordinator.usage()?.cpu;
    fleet.apply(&nodes[..agents / 2], 0)?;
    let used = fleet.coordinator.usage()?.cpu.saturating_sub(before);
    note(
        "CPU to join half of the agents as workers, s",
        used.as_secs_f64(),
    );
    super::save("fleet", &figures)
}
