//! `tests/run bench`: the time from fresh hosts to three control planes and a worker that are Ready and resolve names, with a plain
//! parallel script and with quorate.
//!
//! The script reads its packages, programs and images from a local folder. quorate's coordinator has them among its artifacts, and its
//! time includes installing and enrolling the agents.

use super::{CLUSTER, LONG, NODES, WITH_WORKER, WORKER, role, seconds};
use crate::kit;
use crate::lab::{Host, Lab, each, eventually};
use crate::product::by_hand::kubeadm::Kubeadm;
use crate::product::{Fleet, by_hand, kubernetes};
use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

const BUSYBOX: &str = "/root/busybox";
/// The phases in which a node has not yet created anything of the cluster.
const BEFORE: [&str; 3] = ["waiting", "preflight", "install"];

type Method = fn(&Path) -> Result<Figure>;

/// All times are in seconds.
#[derive(Clone, Copy, Serialize)]
struct Figure {
    method: &'static str,
    /// Until the first control plane has what it needs to start.
    installed: f64,
    /// Until the last command has ended.
    commands: f64,
    /// Until all nodes are Ready and DNS answers, which is checked after the last command.
    usable: f64,
    /// The time that the machine's cores were busy, added up.
    cpu: f64,
}

pub fn run(rounds: u32) -> Result<()> {
    let folder = kit::folder()?;
    let mut methods: [Method; 2] = [with_script, with_quorate];
    let mut figures = Vec::new();
    println!("method   installed  commands    usable       CPU");
    for _ in 0..rounds {
        for method in methods {
            let it = method(&folder)?;
            let times = [it.installed, it.commands, it.usable, it.cpu];
            println!(
                "{:8}{}",
                it.method,
                times.map(|it| format!("{it:8.1} s")).concat()
            );
            figures.push(it);
        }
        // A machine that speeds up or slows down then favours no method.
        methods.reverse();
    }
    let best = |method| {
        let own = figures.iter().filter(|it| it.method == method);
        own.map(|it| it.usable).fold(f64::INFINITY, f64::min)
    };
    println!(
        "quorate takes {:.2} of the script's time",
        best("quorate") / best("script")
    );
    super::save("fresh", &figures)
}

fn with_script(folder: &Path) -> Result<Figure> {
    let lab = Lab::open_with_syncs()?;
    let hosts = lab.hosts(&WITH_WORKER)?;
    measure("script", &hosts[0], || {
        each(&hosts, |host| by_hand::prepare(host, folder, role(host)))?;
        let installed = Instant::now();
        let cluster = Kubeadm::init_shared(&hosts[0], folder)?;
        each(&hosts[1..], |host| {
            let mut join = cluster.begin_join(host, role(host))?;
            ensure!(join.wait(LONG)? == 0, "{}", join.printed()?);
            Ok(())
        })?;
        Ok(installed)
    })
}

fn with_quorate(folder: &Path) -> Result<Figure> {
    let mut fleet = Fleet::new(Lab::open_with_syncs()?, &[])?;
    fleet.nodes = fleet.lab.hosts(&WITH_WORKER)?;
    kubernetes::add_parts(&fleet, folder, &["bin", "images", "debs"])?;
    fleet.add_agent_package()?;
    let text = kubernetes::file(&fleet, CLUSTER, &NODES, &[WORKER], None)?;
    measure("quorate", &fleet.nodes[0], || {
        fleet.paste(&WITH_WORKER, &[])?;
        apply(&fleet, &text)
    })
}

/// Applies the cluster file, and returns the moment at which the first node was past preflight and installation.
fn apply(fleet: &Fleet, text: &str) -> Result<Instant> {
    let path = fleet.write_file("bench.yaml", text)?;
    let apply = ["timeout", "900", "quorate", "apply", "-f", &path];
    let mut command = fleet.coordinator.command(apply)?;
    command.args(["--yes", "--progress=json", "--quiet"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().context("cannot run quorate")?;
    let stdout = child.stdout.take().context("no standard output")?;
    // Read the output as it arrives, because the time of each line is measured.
    let mut checks_done = None;
    for line in BufReader::new(stdout).lines() {
        let event: Value = serde_json::from_str(&line?).unwrap_or_default();
        if checks_done.is_none() && beyond_checks(&event) {
            checks_done = Some(Instant::now());
        }
    }
    let status = child.wait()?;
    ensure!(
        status.success(),
        "quorate apply ended with {status}\n{}",
        fleet.journals()
    );
    checks_done.context("no node got past the installation")
}

/// Whether any node is past preflight and installation.
fn beyond_checks(event: &Value) -> bool {
    event["nodes"].as_array().is_some_and(|nodes| {
        nodes
            .iter()
            .filter_map(|node| node["phase"].as_str())
            .any(|phase| !phase.is_empty() && !BEFORE.contains(&phase))
    })
}

/// `form` returns the moment at which the installation ended.
fn measure(
    method: &'static str,
    first: &Host,
    form: impl FnOnce() -> Result<Instant>,
) -> Result<Figure> {
    first.push(&kit::busybox()?.join("bin/busybox"), BUSYBOX, 0o755)?;
    // Otherwise the method would wait for what the preparation has written.
    nix::unistd::sync();
    let (begun, busy) = (Instant::now(), busy_seconds()?);
    let installed = form()?;
    let commands = begun.elapsed();
    eventually(LONG, "Ready nodes and DNS", || {
        let nodes = kubernetes::nodes(first)?;
        ensure!(
            nodes.iter().filter(|it| it.1).count() == WITH_WORKER.len(),
            "{nodes:?}"
        );
        let name = "kubernetes.default.svc.cluster.local";
        let lookup = [BUSYBOX, "nslookup", "-type=a", name, "10.96.0.10"];
        first.ok(["timeout", "1"].iter().chain(&lookup)).map(Some)
    })?;
    Ok(Figure {
        method,
        installed: seconds(installed - begun),
        commands: seconds(commands),
        usable: seconds(begun.elapsed()),
        cpu: busy_seconds()? - busy,
    })
}

fn busy_seconds() -> Result<f64> {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/stat")?;
    let ticks = Vec::from_iter(
        stat.split_whitespace()
            .skip(1)
            .map_while(|it| it.parse::<f64>().ok()),
    );
    let [user, nice, system, _idle, _iowait, irq, softirq] =
        ticks.first_chunk().context("cannot read /proc/stat")?;
    Ok((user + nice + system + irq + softirq) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_checks_end_when_the_first_node_is_past_install() {
        let event = |phases: [&str; 2]| json!({"nodes": phases.map(|phase| json!({"node": "n", "phase": phase}))});
        assert!(!beyond_checks(&Value::Null));
        assert!(!beyond_checks(&event(["waiting", "preflight"])));
        assert!(!beyond_checks(&event(["install", "install"])));
        assert!(beyond_checks(&event(["prepare", "install"])));
    }
}
