//! `tests/run bench fresh`: the time from fresh hosts to three control planes and a worker that are Ready and resolve names, with a plain
//! parallel script and with quorate.
//!
//! The script reads its packages, programs and images from a local folder. quorate's coordinator has them among its artifacts, and its
//! time includes installing and enrolling the agents.

use super::pairs::{Figures, Method, compare};
use super::{CLUSTER, LONG, NODES, WITH_WORKER, WORKER, role, seconds};
use crate::kit;
use crate::lab::{Host, Lab, each, eventually};
use crate::product::by_hand::kubeadm::Kubeadm;
use crate::product::{Fleet, by_hand, kubernetes};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Instant;

const BUSYBOX: &str = "/root/busybox";

/// Prints when each part of a run begins, with the time that the machine's cores have been busy so far. Where that grows slowly, the method waits.
struct Timeline {
    begun: Instant,
    busy_before: f64,
}

impl Timeline {
    fn cpu_seconds(&self) -> Result<f64> {
        Ok(busy_seconds()? - self.busy_before)
    }

    fn note(&self, what: &str) -> Result<()> {
        let (time, cpu) = (seconds(self.begun.elapsed()), self.cpu_seconds()?);
        println!("{time:6.1} s {cpu:6.1} s of CPU  {what}");
        Ok(())
    }
}

pub fn run(pairs: u32) -> Result<()> {
    let folder = kit::folder()?;
    compare("fresh", pairs, "seconds", |method| match method {
        Method::Baseline => with_script(&folder),
        Method::Quorate => with_quorate(&folder),
    })
}

/// `kubeadm init` mostly waits, so the other control planes install meanwhile.
fn with_script(folder: &Path) -> Result<Figures> {
    let lab = Lab::open_with_syncs()?;
    let hosts = lab.hosts(&[WORKER, NODES[0], NODES[1], NODES[2]])?;
    let (first, cluster) = (&hosts[1], OnceLock::new());
    let install = |host: &Host| by_hand::prepare(host, folder, role(host));
    measure(first, |timeline| {
        each(&hosts[..2], install)?;
        timeline.note("kubeadm init")?;
        each(&hosts[1..], |host| {
            if host.name() != first.name() {
                return install(host);
            }
            let created = Kubeadm::init_shared(first, folder)?;
            cluster.get_or_init(|| created);
            Ok(())
        })?;
        timeline.note("kubeadm join")?;
        let cluster = cluster.get().context("kubeadm init has not run")?;
        each(&[&hosts[..1], &hosts[2..]].concat(), |host| {
            let mut join = cluster.begin_join(host, role(host))?;
            ensure!(join.wait(LONG)? == 0, "{}", join.printed()?);
            timeline.note(&format!("{host} has joined"))
        })
    })
}

fn with_quorate(folder: &Path) -> Result<Figures> {
    let mut fleet = Fleet::new(Lab::open_with_syncs()?, &[])?;
    fleet.nodes = fleet.lab.hosts(&WITH_WORKER)?;
    kubernetes::add_parts(&fleet, folder, &["bin", "images", "debs"])?;
    fleet.add_agent_package()?;
    let text = kubernetes::file(&fleet, CLUSTER, &NODES, &[WORKER], None)?;
    let figures = measure(&fleet.nodes[0], |timeline| {
        fleet.paste(&WITH_WORKER, &[])?;
        timeline.note("the agents have enrolled")?;
        apply(&fleet, &text, timeline)
    })?;
    let operation = fleet.newest_operation()?;
    println!("{}", fleet.quorate(&["operation", "show", &operation])?);
    Ok(figures)
}

/// Applies the cluster file, and notes each node's steps and tasks.
fn apply(fleet: &Fleet, text: &str, timeline: &Timeline) -> Result<()> {
    let path = fleet.write_file("bench.yaml", text)?;
    let apply = ["timeout", "900", "quorate", "apply", "-f", &path];
    let mut command = fleet.coordinator.command(apply)?;
    command.args(["--yes", "--progress=json", "--quiet"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().context("cannot run quorate")?;
    let stdout = child.stdout.take().context("no standard output")?;
    // Read the output as it arrives, because the time of each line is measured.
    let mut latest = BTreeMap::new();
    for line in BufReader::new(stdout).lines() {
        let event: Value = serde_json::from_str(&line?).unwrap_or_default();
        for node in event["nodes"].as_array().into_iter().flatten() {
            let parts = [
                &node["node"],
                &node["phase"],
                &node["detail"],
                &node["activity"]["task"],
            ];
            let doing = parts
                .map(|part| part.as_str().unwrap_or_default())
                .join("  ");
            if latest
                .insert(node["node"].to_string(), doing.clone())
                .as_ref()
                != Some(&doing)
            {
                timeline.note(&doing)?;
            }
        }
    }
    let status = child.wait()?;
    ensure!(
        status.success(),
        "quorate apply ended with {status}\n{}",
        fleet.journals()
    );
    Ok(())
}

/// The time ends when all nodes are Ready and DNS answers, which is checked after the last command.
fn measure(first: &Host, form: impl FnOnce(&Timeline) -> Result<()>) -> Result<Figures> {
    first.push(&kit::busybox()?.join("bin/busybox"), BUSYBOX, 0o755)?;
    // Otherwise the method would wait for what the preparation has written.
    nix::unistd::sync();
    let timeline = Timeline {
        begun: Instant::now(),
        busy_before: busy_seconds()?,
    };
    form(&timeline)?;
    let commands = timeline.begun.elapsed();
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
    Ok(Figures::from([
        ("seconds", seconds(timeline.begun.elapsed())),
        ("command_seconds", seconds(commands)),
        ("cpu_seconds", timeline.cpu_seconds()?),
    ]))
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
