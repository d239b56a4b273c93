//! The benchmarks of `tests/run bench`. docs/benchmarks.md has their methods and results.
//!
//! [`fresh`], [`endpoint`], [`upgrade`], [`loss`], [`backup`] and [`agent`] run on lab hosts. [`fleet`] and [`soak`] connect simulated agents to a real
//! coordinator.

pub mod agent;
pub mod backup;
pub mod endpoint;
pub mod fleet;
pub mod fresh;
mod loadgen;
pub mod loss;
mod pairs;
pub mod soak;
pub mod upgrade;

use anyhow::{Context, Result};
use quorate_tests::lab::{Host, each};
use quorate_tests::product::Fleet;
use quorate_tests::product::by_hand::Role;
use quorate_tests::product::kubernetes::kubectl;
use std::time::Duration;

/// Simulated agents and clients share CPUs with the process that is measured, so they need a fast allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The first node bootstraps the cluster.
const NODES: [&str; 3] = ["n1", "n2", "n3"];
const WORKER: &str = "w1";
const WITH_WORKER: [&str; 4] = [NODES[0], NODES[1], NODES[2], WORKER];
const CLUSTER: &str = "bench";
/// The limit for forming or upgrading a cluster on two cores.
const LONG: Duration = Duration::from_secs(900);

/// Writes a benchmark's results to `target/bench/NAME.json`.
fn save(name: &str, results: &impl serde::Serialize) -> Result<()> {
    let folder = quorate_tests::product::packages::target().join("bench");
    std::fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{name}.json"));
    let text = serde_json::to_string_pretty(results)? + "\n";
    std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    println!("as JSON: {}", path.display());
    Ok(())
}

/// Seconds, rounded to milliseconds.
fn seconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1000.0).round() / 1000.0
}

/// Stops or starts quorate, which must neither help nor undo the method that it is compared with.
fn control_quorate(fleet: &Fleet, verb: &str) -> Result<()> {
    fleet
        .coordinator
        .ok(["systemctl", verb, "quorate-coordinator"])?;
    each(&fleet.nodes, |host| {
        host.ok(["systemctl", verb, "quorate-agent", "quorate-fence"])
            .map(drop)
    })
}

fn role(host: &Host) -> Role {
    match host.name() {
        WORKER => Role::Worker,
        _ => Role::ControlPlane,
    }
}

/// Fails unless the rollout of this object in kube-system ends within a few seconds.
fn rolled_out(host: &Host, object: &str) -> Result<()> {
    let namespace = "--namespace=kube-system";
    let status = [namespace, "rollout", "status", object, "--timeout=5s"];
    kubectl(host, &status).map(drop)
}
