//! Fills a volume, and compares it with its backup.

use crate::one_control_plane::volumes::site::says;
use crate::support::fleets::sh;
use anyhow::{Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{Store, reading};
use std::collections::BTreeSet;

/// It is on the coordinator's host.
pub const EXTRACTED: &str = "/var/tmp/extracted";
const DESCRIBE: &str =
    r"find . -mindepth 1 -printf '%y %m %U:%G %l %p\n'; find . -type f -exec md5sum {} +";

/// One line has an entry's kind, mode, owner and link, and another the digest of a file. Each ends with the path.
pub type Description = BTreeSet<String>;

/// Empties the volume, and runs the script in it.
pub fn fill(fleet: &Fleet, store: Store, script: &str) -> Result<()> {
    store.await_pods(fleet)?;
    let script = format!("find . -mindepth 1 -delete; {script}");
    store.sh(fleet, &script).map(drop)
}

/// A script that writes random files of 8 MiB, from `part-00` on.
pub fn random_parts(count: u64) -> String {
    format!(
        "head -c {}M /dev/urandom | split -d -b 8M - part-",
        8 * count
    )
}

pub fn describe(fleet: &Fleet, store: Store) -> Result<Description> {
    Ok(store
        .sh(fleet, DESCRIBE)?
        .lines()
        .map(str::to_owned)
        .collect())
}

pub fn ensure_same(found: &Description, expected: &Description) -> Result<()> {
    let differing = Vec::from_iter(found.symmetric_difference(expected).take(20));
    ensure!(differing.is_empty(), "these differ: {differing:#?}");
    Ok(())
}

/// `words` are a claim, and maybe a path.
pub fn extract(fleet: &Fleet, words: &str) -> Result<()> {
    let empty = format!("rm -rf {EXTRACTED}; mkdir {EXTRACTED}");
    sh(&fleet.coordinator, &empty)?;
    let line = reading(&format!("backups extract {words} --to {EXTRACTED}"));
    says(fleet, &line, 0, &[])
}

/// Checks that the newest backup has what the volume has.
pub fn ensure_backed_up(fleet: &Fleet, store: Store) -> Result<()> {
    extract(fleet, &store.claim())?;
    let script = format!("cd {EXTRACTED}; {DESCRIBE}; rm -r {EXTRACTED}");
    let found = sh(&fleet.coordinator, &script)?;
    let found = found.lines().map(str::to_owned).collect();
    ensure_same(&found, &describe(fleet, store)?)
}
