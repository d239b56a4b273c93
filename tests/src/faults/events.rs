//! Waits for an operation's orders and for its result.

use super::journals::Journals;
use super::names::CLUSTER;
use crate::lab::{Host, eventually};
use crate::product::Fleet;
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::thread;
use std::time::{Duration, Instant};

const ANSWER: Duration = Duration::from_secs(90);
/// Covers an installation and waiting for members, or the update of three control planes.
const ORDER: Duration = Duration::from_secs(360);
/// About the duration of the shortest orders.
const POLL: Duration = Duration::from_millis(10);

/// Waits for the `number`-th order of this kind, and returns the host that received it.
pub fn ordered(mut journals: Journals, kind: &str, number: usize) -> Result<Host> {
    let (begun, mut all) = (Instant::now(), Vec::new());
    while begun.elapsed() < ORDER {
        all.extend(journals.new_orders());
        if let Some((host, _)) = all.iter().filter(|it| it.1 == kind).nth(number - 1) {
            return Ok(host.clone());
        }
        thread::sleep(POLL);
    }
    let kinds: Vec<&str> = all.iter().map(|it| it.1).collect();
    bail!("no {kind} {number} among {kinds:?}")
}

/// Waits, without intervening, until the operation succeeds.
pub fn ended_well(fleet: &Fleet, id: &str, bound: Duration) -> Result<()> {
    let ended = eventually(bound, "the operation to succeed", || {
        let watch = ["operation", "watch", id, "--progress", "plain"];
        let output = fleet.quorate_output(&watch, bound)?;
        let printed = output.printed();
        if output.success() {
            return Ok(Some(Ok(())));
        }
        // Retry if only the watch failed.
        ensure!(state(fleet, id)? == "failed", "{printed}");
        Ok(Some(Err(anyhow!("the operation failed: {printed}"))))
    });
    ended?
}

fn state(fleet: &Fleet, id: &str) -> Result<String> {
    let operations = fleet.json(&["operation", "list"])?;
    let all = operations["operations"].as_array();
    let all = all.context("no list of operations")?;
    let one = all
        .iter()
        .find(|it| it["id"] == id)
        .context("the operation is not listed")?;
    Ok(one["state"].as_str().unwrap_or_default().to_owned())
}

/// Diagnostics for a failed case.
pub fn records(fleet: &Fleet) -> String {
    let mut text = String::new();
    for words in [&["operation", "list"][..], &["status", CLUSTER], &["nodes"]] {
        let printed = fleet.quorate_output(words, ANSWER);
        let printed = printed.map_or_else(|error| format!("{error:#}"), |it| it.printed());
        text.push_str(&format!("--- quorate {words:?}\n{printed}\n"));
    }
    text + &fleet.journals()
}
