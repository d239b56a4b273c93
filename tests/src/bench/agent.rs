//! `tests/run bench agent`: what the packaged agent costs a real host while nothing happens.

use super::{CLUSTER, NODES};
use crate::kit;
use crate::lab::{Host, Lab};
use crate::loadgen::usage::kib_of;
use crate::product::{Fleet, file, kubernetes};
use anyhow::{Context, Result};
use serde::Serialize;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

const FORMED: Duration = Duration::from_secs(900);
/// Until reports are as rare as at rest, and the threads of orders have ended.
const SETTLED: Duration = Duration::from_secs(20);
/// Four heartbeats and reports of a worker.
const LOOKS: u32 = 60;
const EVERY: Duration = Duration::from_secs(1);
/// In a second with no more than this, nothing is done but to answer a ping or systemd's watchdog.
const QUIET: Duration = Duration::from_millis(1);

#[derive(Serialize)]
struct Cost {
    role: &'static str,
    resident_mib: f64,
    /// The rest is pages of the program and of libraries, which the kernel may drop.
    anonymous_mib: f64,
    percent_of_a_core: f64,
    quiet_seconds_a_minute: usize,
}

pub fn run(out: Option<PathBuf>) -> Result<()> {
    let (fleet, roles) = form()?;
    sleep(SETTLED);
    let processes: Result<Vec<String>> = fleet.nodes.iter().map(process).collect();
    let processes = processes?;
    let (begun, mut used) = (Instant::now(), NODES.map(|_| Vec::new()));
    for look in 0..=LOOKS {
        sleep((EVERY * look).saturating_sub(begun.elapsed()));
        for ((host, process), used) in fleet.nodes.iter().zip(&processes).zip(&mut used) {
            used.push(Used::of(host, process)?);
        }
    }
    let mut costs = Vec::new();
    println!(
        "{:14} resident MiB  anonymous MiB  % of a core  quiet s/min",
        ""
    );
    for ((host, role), used) in fleet.nodes.iter().zip(roles).zip(used) {
        let it = cost(host, role, &used)?;
        println!(
            "{role:14} {:12.1} {:14.1} {:12.2} {:12}",
            it.resident_mib, it.anonymous_mib, it.percent_of_a_core, it.quiet_seconds_a_minute
        );
        costs.push(it);
    }
    let out = out.unwrap_or_else(|| super::default_out("agent.json"));
    if let Some(folder) = out.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(&out, serde_json::to_string_pretty(&costs)? + "\n")?;
    println!("as JSON: {}", out.display());
    Ok(())
}

/// And what each of the nodes is.
fn form() -> Result<(Fleet, [&'static str; 3])> {
    let lab = Lab::open()?;
    let debs = lab.debs(&["etcd-server", "etcd-client", "haproxy"])?;
    let fleet = Fleet::new(lab, &NODES)?;
    let (text, roles) = if kit::given()?.is_some() {
        kubernetes::add_artifacts(&fleet)?;
        let text = kubernetes::file(&fleet, CLUSTER, &NODES[..1], &NODES[1..2], None)?;
        (text, ["control plane", "worker", "of no cluster"])
    } else {
        fleet.add_artifacts(&debs)?;
        let text = file::etcd(CLUSTER, &[&fleet.nodes[0]], Some(&fleet.nodes[1]));
        (text, ["etcd member", "load balancer", "of no cluster"])
    };
    fleet.apply(&text, FORMED)?;
    Ok((fleet, roles))
}

/// `used`: up to each look.
fn cost(host: &Host, role: &'static str, used: &[Used]) -> Result<Cost> {
    let status = host.ok(["cat", &format!("{}/status", process(host)?)])?;
    let mib = |key| anyhow::Ok(kib_of(&status, key)? as f64 / 1024.0);
    let all: Duration = used
        .windows(2)
        .map(|it| it[1].all.saturating_sub(it[0].all))
        .sum();
    // Less than before: a thread has ended, which is not quiet either.
    let each = used
        .windows(2)
        .filter_map(|it| it[1].threads.checked_sub(it[0].threads));
    Ok(Cost {
        role,
        resident_mib: mib("VmRSS:")?,
        anonymous_mib: mib("RssAnon:")?,
        percent_of_a_core: 100.0 * all.div_duration_f64(EVERY * LOOKS),
        quiet_seconds_a_minute: each.filter(|it| *it <= QUIET).count(),
    })
}

/// Processor time by /proc, as systemd does not count it under every cgroup v1.
struct Used {
    /// With the programs that the agent has run, in clock ticks of 10 ms.
    all: Duration,
    /// Of the threads that it has now, exactly.
    threads: Duration,
}

impl Used {
    fn of(host: &Host, process: &str) -> Result<Self> {
        let script = r#"cat "$1/stat" "$1"/task/*/schedstat"#;
        // It fails for a thread that ends just now.
        let said = host.run(["sh", "-c", script, "sh", process])?.stdout;
        let (stat, threads) = said.split_once('\n').context("the agent has ended")?;
        let (_, fields) = stat.rsplit_once(')').context("no process")?;
        // User and system time, its own and its children's.
        let ticks = fields.split_whitespace().skip(11).take(4);
        let ticks: u32 = ticks.map(str::parse::<u32>).sum::<Result<_, _>>()?;
        let threads = threads.lines().filter_map(|it| it.split(' ').next());
        Ok(Used {
            all: Duration::from_millis(10) * ticks,
            threads: Duration::from_nanos(threads.map(str::parse::<u64>).sum::<Result<_, _>>()?),
        })
    }
}

/// The agent's folder in /proc.
fn process(host: &Host) -> Result<String> {
    let said = host.ok([
        "systemctl",
        "show",
        "--value",
        "-p",
        "MainPID",
        "quorate-agent",
    ])?;
    Ok(format!("/proc/{}", said.trim()))
}
