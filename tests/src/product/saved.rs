//! Forms a cluster once, and gives each test a copy of its machines with today's packages. They boot as after a power cut.

use super::Fleet;
use super::fleet::COORDINATOR;
use super::kubernetes::{self, kubectl};
use super::packages::{Packages, packages};
use crate::kit;
use crate::lab::{Host, Lab, cache, each, eventually};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Borrow;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// A cluster takes up to 8 GB. Three tests may each use one at the same time, beside the production cluster and a checkpoint.
const SAVED: cache::Recent = cache::Recent {
    kind: "saved",
    kept: 5,
};
const RECORD: &str = "fleet.json";
/// A cluster is formed again at least this often, before its age starts renewals that no test expects.
const LIFETIME_SECONDS: i64 = 7 * 24 * 3600;
/// Allows for several control planes that boot at the same time on two cores.
const RETURN: Duration = Duration::from_secs(180);
/// Kubernetes reports the state from before the power cut until the kubelets have corrected it, so the hosts are asked for these.
const PODS: [&str; 2] = ["kube-apiserver", "kube-proxy"];

#[derive(Serialize, Deserialize)]
struct Record {
    coordinator: String,
    nodes: Vec<String>,
    tokens: Vec<String>,
    /// The hosts that had power.
    running: Vec<Running>,
    /// The clusters that were healthy.
    healthy: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Running {
    host: String,
    /// Those of [`PODS`] that it ran.
    pods: Vec<String>,
}

/// With `QUORATE_LAB_SAVE=0`, tests use a cluster as it has formed.
pub fn is_enabled() -> bool {
    std::env::var_os("QUORATE_LAB_SAVE").is_none_or(|value| value != "0")
}

/// Deletes all saved clusters.
pub fn forget() -> Result<()> {
    SAVED.clear()
}

/// A copy of the fleet that `form` makes, once it runs as it did when it was saved.
///
/// An edit of the product does not form it again, because each release has to open what it has stored itself. A change of `key`, of the
/// lab's Debian or Kubernetes, or of quorate's version does.
pub fn fleet<T: Borrow<Fleet>>(
    name: &str,
    key: &[&str],
    packages: &Packages,
    form: impl FnOnce() -> Result<T>,
) -> Result<Fleet> {
    let week = jiff::Timestamp::now().as_second() / LIFETIME_SECONDS;
    let common = [
        Lab::download()?.display().to_string(),
        kit::folder()?.display().to_string(),
        kubernetes::lab_settings(),
        packages.version()?,
        week.to_string(),
        include_str!("saved.rs").to_owned(),
    ];
    let key = [key, &common.each_ref().map(String::as_str)].concat();
    let folder = SAVED.folder(name, &key, |folder| save(form()?.borrow(), folder))?;
    let hint = "the saved cluster has not come back; `tests/run lab forget` deletes it";
    boot(&folder, packages).context(hint)
}

fn save(fleet: &Fleet, folder: &Path) -> Result<()> {
    let name = |host: &Host| host.name().to_owned();
    let hosts = fleet.lab.all().into_iter().filter(Host::running);
    let record = Record {
        coordinator: name(&fleet.coordinator),
        nodes: fleet.nodes.iter().map(name).collect(),
        tokens: fleet.tokens(),
        running: hosts.map(|host| running(&host)).collect::<Result<_>>()?,
        healthy: healthy_clusters(fleet),
    };
    fleet.lab.save(folder)?;
    Ok(fs::write(
        folder.join(RECORD),
        serde_json::to_vec(&record)?,
    )?)
}

fn running(host: &Host) -> Result<Running> {
    let mut pods = Vec::new();
    for pod in PODS {
        pods.extend(host.pid_of(pod)?.map(|_| pod.to_owned()));
    }
    let host = host.name().to_owned();
    Ok(Running { host, pods })
}

/// There are none if no coordinator answers.
fn healthy_clusters(fleet: &Fleet) -> Vec<String> {
    let status = fleet.report(&["status"]).unwrap_or_default();
    let clusters = status["clusters"].as_array().into_iter().flatten();
    let healthy = clusters.filter(|cluster| cluster["health"] == "healthy");
    let name = |cluster: &Value| cluster["name"].as_str().map(str::to_owned);
    healthy.filter_map(name).collect()
}

fn boot(folder: &Path, packages: &Packages) -> Result<Fleet> {
    let began = Instant::now();
    let record: Record = serde_json::from_slice(&fs::read(folder.join(RECORD))?)?;
    let lab = Lab::restore(folder)?;
    each(&lab.all(), |host| packages.replace_on(host))?;
    let running = record.running.iter().map(|saved| lab.find(&saved.host));
    each(&running.collect::<Result<Vec<_>>>()?, Host::boot)?;
    println!("the saved hosts have booted after {:.0?}", began.elapsed());

    let nodes = record.nodes.iter().map(|name| lab.find(name));
    let fleet = Fleet {
        coordinator: lab.find(&record.coordinator)?,
        nodes: nodes.collect::<Result<_>>()?,
        packages: packages.clone(),
        tokens: record.tokens.into(),
        lab,
    };
    for saved in &record.running {
        await_pods(&fleet.lab.find(&saved.host)?, &saved.pods)?;
    }
    replace_artifacts(&fleet)?;
    for cluster in &record.healthy {
        fleet.wait_health(cluster, "healthy", RETURN)?;
    }
    println!("the saved cluster is back after {:.0?}", began.elapsed());
    Ok(fleet)
}

fn await_pods(host: &Host, pods: &[String]) -> Result<()> {
    eventually(RETURN, &format!("{host} to run its pods again"), || {
        for pod in pods {
            ensure!(host.pid_of(pod)?.is_some(), "no {pod}");
        }
        if pods.iter().any(|pod| pod == PODS[0]) {
            kubectl(host, &["get", "--raw=/readyz"])?;
        }
        Ok(Some(()))
    })
}

/// Machines that join, and new standbys, install quorate from the coordinator's artifacts.
fn replace_artifacts(fleet: &Fleet) -> Result<()> {
    let listed = eventually(RETURN, "the coordinator to answer", || {
        fleet.json(&["artifacts", "list"]).map(Some)
    })?;
    let artifacts = listed["artifacts"].as_array().context("no artifacts")?;
    let version = fleet.packages.version()?;
    for (name, file) in fleet.packages.by_name() {
        let is_another_build = |held: &Value| held["package"] == name && held["version"] == version;
        if artifacts.iter().any(is_another_build) {
            fleet.add_package(file)?;
        }
    }
    Ok(())
}

/// The hosts that an earlier test has kept, with power, on the network and with today's packages. They are kept again.
pub fn kept() -> Result<Fleet> {
    let packages = packages()?;
    let mut lab = Lab::attach()?;
    lab.keep();
    let mut nodes = lab.all();
    each(&nodes, |host| {
        packages.replace_on(host)?;
        if !host.running() {
            host.boot()?;
        }
        host.heal()?;
        host.set_silent(false)
    })?;
    let first = nodes.first().cloned();
    nodes.retain(|host| host.name() != COORDINATOR);
    let fleet = Fleet {
        coordinator: first.context("the lab has no hosts; keep some with QUORATE_LAB_KEEP=1")?,
        nodes,
        packages: packages.clone(),
        tokens: Vec::new().into(),
        lab,
    };
    if fleet.coordinator.has("/etc/quorate/context.yaml")? {
        replace_artifacts(&fleet)?;
    }
    Ok(fleet)
}
