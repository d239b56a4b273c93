//! Forms a cluster with `quorate apply --yes`, and times its progress events.

use super::report::Figure;
use super::testbed::{Plain, Testbed};
use crate::lab::eventually;
use crate::product::Fleet;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

const USABLE: Duration = Duration::from_secs(120);
/// The phases in which a node has not yet created anything of the cluster.
const BEFORE: [&str; 3] = ["waiting", "preflight", "install"];

/// Applies the cluster file, and returns the moment at which the first node was past preflight and installation.
pub fn apply(fleet: &Fleet, text: &str) -> Result<Instant> {
    let path = fleet.write_file("bench.yaml", text)?;
    let apply = [
        "timeout",
        "900",
        "quorate",
        "apply",
        "-f",
        &path,
        "--yes",
        "--progress=json",
        "--quiet",
    ];
    let mut command = fleet.coordinator.command(apply)?;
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

pub fn form(testbed: &Testbed, plain: &dyn Plain) -> Result<Figure> {
    let begun = Instant::now();
    let checks_done = apply(&testbed.fleet, &testbed.text)?;
    let (wall, forming) = (begun.elapsed(), checks_done.elapsed());
    eventually(USABLE, "the cluster to be usable", || {
        Ok(plain.usable()?.then_some(()))
    })?;
    let usable = begun.elapsed();
    let operations = testbed.fleet.json(&["operation", "list"])?;
    let operation = &operations["operations"][0];
    let number = |key: &str| {
        let value = &operation[key];
        let text = value.as_str().and_then(|text| text.parse().ok());
        value
            .as_u64()
            .or(text)
            .with_context(|| format!("no {key}: {operation}"))
    };
    Ok(Figure {
        wall,
        usable,
        forming: Some(forming),
        held_up: Some(Duration::from_millis(number("membership_held_ms")?)),
        rejected: number("rejected_etcd_calls")?,
    })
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
