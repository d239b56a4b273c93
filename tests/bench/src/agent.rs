//! `tests/run bench agent`: the memory and CPU that the packaged agent uses on an idle host.

mod workloads;

use super::{CLUSTER, LONG, NODES};
use crate::loadgen::usage::kib_of;
use anyhow::{Context, Result};
use quorate_tests::lab::{Host, Lab, each};
use quorate_tests::product::kubernetes;
use serde::Serialize;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The role of each of [`NODES`].
const ROLES: [&str; 3] = ["control plane", "worker", "load balancer"];
/// Time for reports to slow to the idle interval, and for the threads of orders to exit.
const SETTLED: Duration = Duration::from_secs(20);
/// Covers four heartbeats and reports of a worker.
const SAMPLES: u32 = 60;
const EVERY: Duration = Duration::from_secs(1);
/// A second with no more CPU time than this only answered a ping or systemd's watchdog.
const QUIET: Duration = Duration::from_millis(1);

#[derive(Serialize)]
struct Cost {
    role: &'static str,
    resident_mib: f64,
    /// The most that was resident since the agent started.
    peak_mib: f64,
    /// The remainder is pages of the binary and libraries, which the kernel can evict.
    anonymous_mib: f64,
    percent_of_a_core: f64,
    quiet_seconds_a_minute: usize,
}

pub fn run(pods: usize) -> Result<()> {
    let fleet = kubernetes::fleet(Lab::open()?, &NODES)?;
    let text = kubernetes::file(&fleet, CLUSTER, &NODES[..1], &NODES[1..2], Some(NODES[2]))?;
    fleet.apply(&text, LONG)?;
    if pods > 0 {
        workloads::create(fleet.node(NODES[0])?, pods)?;
        // An agent reads its longest lists only every ten minutes, and when it starts.
        each(&fleet.nodes, |host| {
            host.ok(["systemctl", "restart", "quorate-agent"]).map(drop)
        })?;
    }
    sleep(SETTLED);
    let processes: Result<Vec<String>> = fleet.nodes.iter().map(process).collect();
    let processes = processes?;
    let begun = Instant::now();
    let mut used = NODES.map(|_| Vec::new());
    for sample in 0..=SAMPLES {
        sleep((EVERY * sample).saturating_sub(begun.elapsed()));
        for ((host, process), used) in fleet.nodes.iter().zip(&processes).zip(&mut used) {
            used.push(CpuTime::of(host, process)?);
        }
    }
    let mut costs = Vec::new();
    println!(
        "{:14} resident MiB  peak MiB  anonymous MiB  % of a core  quiet s/min",
        ""
    );
    for ((host, role), used) in fleet.nodes.iter().zip(ROLES).zip(used) {
        let it = cost(host, role, &used)?;
        println!(
            "{role:14} {:12.1} {:9.1} {:14.1} {:12.2} {:12}",
            it.resident_mib,
            it.peak_mib,
            it.anonymous_mib,
            it.percent_of_a_core,
            it.quiet_seconds_a_minute
        );
        costs.push(it);
    }
    super::save("agent", &costs)
}

/// `used` holds the cumulative CPU time at each sample.
fn cost(host: &Host, role: &'static str, used: &[CpuTime]) -> Result<Cost> {
    let status = host.ok(["cat", &format!("{}/status", process(host)?)])?;
    let mib = |key| anyhow::Ok(kib_of(&status, key)? as f64 / 1024.0);
    let all: Duration = used
        .windows(2)
        .map(|it| it[1].all.saturating_sub(it[0].all))
        .sum();
    // A decrease means that a thread exited, so that second was not quiet either.
    let each = used
        .windows(2)
        .filter_map(|it| it[1].threads.checked_sub(it[0].threads));
    Ok(Cost {
        role,
        resident_mib: mib("VmRSS:")?,
        peak_mib: mib("VmHWM:")?,
        anonymous_mib: mib("RssAnon:")?,
        percent_of_a_core: 100.0 * all.div_duration_f64(EVERY * SAMPLES),
        quiet_seconds_a_minute: each.filter(|it| *it <= QUIET).count(),
    })
}

/// CPU time from /proc, because systemd does not account it on every cgroup v1 setup.
struct CpuTime {
    /// Includes child processes. The resolution is 10 ms.
    all: Duration,
    /// The exact time of the current threads.
    threads: Duration,
}

impl CpuTime {
    fn of(host: &Host, process: &str) -> Result<Self> {
        let script = r#"cat "$1/stat" "$1"/task/*/schedstat"#;
        // cat fails if a thread exits meanwhile.
        let printed = host.run(["sh", "-c", script, "sh", process])?.stdout;
        let (stat, threads) = printed.split_once('\n').context("the agent has exited")?;
        let (_, fields) = stat.rsplit_once(')').context("no process")?;
        // User and system time, its own and its children's.
        let ticks = fields.split_whitespace().skip(11).take(4);
        let ticks: u32 = ticks.map(str::parse::<u32>).sum::<Result<_, _>>()?;
        let threads = threads.lines().filter_map(|it| it.split(' ').next());
        Ok(CpuTime {
            all: Duration::from_millis(10) * ticks,
            threads: Duration::from_nanos(threads.map(str::parse::<u64>).sum::<Result<_, _>>()?),
        })
    }
}

/// The agent's directory in /proc.
fn process(host: &Host) -> Result<String> {
    let pid = host.unit_property("quorate-agent", "MainPID")?;
    Ok(format!("/proc/{pid}"))
}
