//! The StatefulSet's volume. Ten times a second, the pod `ledger-0` appends its node and the time at which it started.

use anyhow::{Context, Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::product::Fleet;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// A writer that has been silent for this long has stopped.
const SILENCE: Duration = Duration::from_secs(2);

fn path(fleet: &Fleet) -> PathBuf {
    fleet.lab.storage().join("ledger/entries")
}

/// The machine that writes now. It is an error if none does. This needs no API server.
pub fn writer(fleet: &Fleet) -> Result<&Host> {
    let written = fs::metadata(path(fleet))?.modified()?;
    let age = written.elapsed().unwrap_or_default();
    ensure!(age < SILENCE, "the ledger's last entry is {age:.0?} old");
    let entries = fs::read_to_string(path(fleet))?;
    let last = entries.lines().rev().find_map(|line| line.split_once(' '));
    fleet.node(last.context("the ledger is empty")?.0)
}

pub(super) fn entries(fleet: &Fleet) -> Result<String> {
    Ok(fs::read_to_string(path(fleet))?)
}

/// Checks that no writer has written after its successor.
pub(super) fn ensure_one_writer(entries: &str) -> Result<()> {
    let mut turns = Vec::from_iter(entries.lines());
    turns.dedup();
    let writers = BTreeSet::from_iter(&turns);
    ensure!(
        writers.len() == turns.len(),
        "the ledger had two writers at once, among {writers:?}"
    );
    Ok(())
}

pub fn a_write_after_the_successors_is_noticed() -> Result<()> {
    ensure_one_writer("n1 5\nn1 5\nn2 7\nn1 9\n")?;
    ensure!(ensure_one_writer("n1 5\nn2 7\nn1 5\n").is_err());
    Ok(())
}
