//! `tests/run bench fresh`: the time from fresh hosts to three control planes and a worker that are Ready and resolve names, with a plain
//! parallel script and with quorate.
//!
//! The script reads its packages, programs and images from a local folder. quorate's coordinator has them among its artifacts, and its
//! time includes installing and enrolling the agents.

mod timeline;

use super::pairs::{Figures, Method, compare};
use super::{CLUSTER, LONG, NODES, WITH_WORKER, WORKER, role};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, each, eventually};
use quorate_tests::product::by_hand::kubeadm::Kubeadm;
use quorate_tests::product::{Fleet, by_hand, kubernetes};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::OnceLock;
use timeline::Timeline;

const BUSYBOX: &str = "/root/busybox";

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
    let first = &hosts[1];
    let cluster = OnceLock::new();
    measure(first, |timeline| {
        let install = |host: &Host| {
            by_hand::prepare(host, folder, role(host))?;
            timeline.note(&format!("{host} has installed"))
        };
        each(&hosts[..2], install)?;
        each(&hosts[1..], |host| {
            if host.name() != first.name() {
                return install(host);
            }
            let created = Kubeadm::init_shared(first, folder)?;
            cluster.get_or_init(|| created);
            timeline.note("kubeadm init has ended")
        })?;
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

/// Applies the cluster file, and notes each node's steps, tasks and log lines.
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
        // The agent's own lines begin in lower case, unlike those of dpkg and kubeadm.
        if field(&event, "/line").starts_with(char::is_lowercase) {
            timeline.note(
                &["/line_node", "/line"]
                    .map(|path| field(&event, path))
                    .join(": "),
            )?;
        }
        for node in event["nodes"].as_array().into_iter().flatten() {
            let paths = ["/node", "/phase", "/detail", "/activity/task"];
            let doing = paths.map(|path| field(node, path)).join("  ");
            let before = latest.insert(node["node"].to_string(), doing.clone());
            if before.as_ref() != Some(&doing) {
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

fn field<'a>(value: &'a Value, path: &str) -> &'a str {
    value.pointer(path).and_then(Value::as_str).unwrap_or("")
}

/// The time ends when all nodes are Ready and DNS answers, which is checked after the last command.
fn measure(first: &Host, form: impl FnOnce(&Timeline) -> Result<()>) -> Result<Figures> {
    first.push(&kit::busybox()?.join("bin/busybox"), BUSYBOX, 0o755)?;
    // Otherwise the method would wait for what the preparation has written.
    nix::unistd::sync();
    let timeline = Timeline::begin()?;
    form(&timeline)?;
    let commands = timeline.seconds();
    // DNS comes first, because polling with kubectl would slow down the method whose commands end earlier.
    eventually(LONG, "DNS", || {
        let name = "kubernetes.default.svc.cluster.local";
        let lookup = [BUSYBOX, "nslookup", "-type=a", name, "10.96.0.10"];
        first.ok(["timeout", "1"].iter().chain(&lookup)).map(Some)
    })?;
    timeline.note("DNS answers")?;
    eventually(LONG, "Ready nodes", || {
        let nodes = kubernetes::nodes(first)?;
        let ready = nodes.iter().filter(|(_, is_ready, _)| *is_ready);
        ensure!(ready.count() == WITH_WORKER.len(), "{nodes:?}");
        Ok(Some(()))
    })?;
    let mut figures = timeline.end()?;
    figures.insert("command_seconds", commands);
    Ok(figures)
}
