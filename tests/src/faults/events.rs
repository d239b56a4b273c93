//! How an operation goes on, and how it ends.

use super::journals::Journals;
use super::operation::CLUSTER;
use crate::lab::{Host, eventually};
use crate::product::Fleet;
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::thread;
use std::time::{Duration, Instant};

const ANSWER: Duration = Duration::from_secs(90);
/// An installation, and members that are waited for.
const ORDER: Duration = Duration::from_secs(120);
/// The shortest orders take about as long.
const LOOK: Duration = Duration::from_millis(10);

/// Returns who has got that order.
pub fn ordered(mut journals: Journals, kind: &str, number: usize) -> Result<Host> {
    let (begun, mut all) = (Instant::now(), Vec::new());
    while begun.elapsed() < ORDER {
        all.extend(journals.news());
        if let Some((host, _)) = all.iter().filter(|it| it.1 == kind).nth(number - 1) {
            return Ok(host.clone());
        }
        thread::sleep(LOOK);
    }
    let kinds: Vec<&str> = all.iter().map(|it| it.1).collect();
    bail!("no {kind} {number} among {kinds:?}")
}

/// Nobody lends a hand: it is only looked at.
pub fn ended_well(fleet: &Fleet, id: &str, bound: Duration) -> Result<()> {
    let ended = eventually(bound, "the operation's good end", || {
        let watch = ["operation", "watch", id, "--progress", "plain"];
        let output = fleet.quorate_output(&watch, bound)?;
        let said = format!("{}{}", output.stdout, output.stderr);
        if output.success() {
            return Ok(Some(Ok(())));
        }
        // Not one that could not be watched for a moment.
        ensure!(state(fleet, id)? == "failed", "{said}");
        Ok(Some(Err(anyhow!("the operation failed: {said}"))))
    });
    ended?
}

fn state(fleet: &Fleet, id: &str) -> Result<String> {
    let operations = fleet.json(&["operation", "list"])?;
    let all = operations["operations"].as_array();
    let all = all.context("no list of operations")?;
    let one = all.iter().find(|it| it["id"] == id).context("not in it")?;
    Ok(one["state"].as_str().unwrap_or_default().to_owned())
}

/// For a fault that was not survived.
pub fn records(fleet: &Fleet) -> String {
    let mut text = String::new();
    for words in [&["operation", "list"][..], &["status", CLUSTER], &["nodes"]] {
        let said = fleet.quorate_output(words, ANSWER);
        let said = said.map_or_else(|error| format!("{error:#}"), |it| it.stdout + &it.stderr);
        text.push_str(&format!("--- quorate {words:?}\n{said}\n"));
    }
    text + &fleet.journals()
}
