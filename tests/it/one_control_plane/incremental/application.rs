//! PostgreSQL on the worker, and a pod on the control plane that writes the files which the database names.

use super::STORES;
use super::tree::{ensure_backed_up, fill};
use crate::one_control_plane::volumes::site::{self, await_ready, exec, says};
use crate::support::backups::{lose_machines, restore};
use crate::support::fleets::{CLUSTER, SOON, sh};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{self, DATABASE, Store, reading};
use quorate_tests::product::kubernetes::{self, kubectl};
use std::collections::BTreeSet;

const UPLOADS: Store = Store {
    namespace: "default",
    name: "uploads",
    node: "n1",
};
const BACKUPS: usize = 3;
const SMALL: &str = "/mnt/small";
/// The volumes, and what the agent keeps for their backups.
const DIRECTORIES: &str = "/var/lib/quorate-volumes /var/lib/quorate-agent/backups";

pub fn deploy(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    kubernetes::apply(n1, DATABASE)?;
    kubernetes::apply(n1, include_str!("uploads.yaml"))?;
    await_ready(fleet, "statefulset/db")?;
    await_ready(fleet, "deployment/uploads")?;
    let tables =
        "CREATE TABLE rows (row bigint PRIMARY KEY); CREATE TABLE uploads (name text PRIMARY KEY)";
    let script = format!("pgbench --initialize --scale=5 --quiet; psql -c '{tables}'");
    eventually(SOON, "the tables", || {
        exec(fleet, "db-0", &script).map(Some)
    })
    .map(drop)
}

/// The node has no other room, and the pod writes during the first backup.
pub fn a_disk_that_is_nearly_full_is_backed_up(fleet: &Fleet) -> Result<()> {
    let there = format!(
        "mkdir -p {SMALL}; mount -t tmpfs -o size=200m small {SMALL}
        for path in {DIRECTORIES}; do cp -a $path {SMALL}; mount --bind {SMALL}/${{path##*/}} $path; done"
    );
    let back = format!(
        "for path in {DIRECTORIES}; do
            umount --lazy $path; find $path -mindepth 1 -delete; cp -a {SMALL}/${{path##*/}}/. $path
        done
        umount --lazy {SMALL}"
    );
    move_uploads(fleet, &there)?;
    let backed_up = fill_and_back_up(fleet);
    UPLOADS.sh(fleet, "rm -f filler")?;
    move_uploads(fleet, &back)?;
    backed_up
}

fn fill_and_back_up(fleet: &Fleet) -> Result<()> {
    let script = "free=$(df --output=avail -m . | tail -n 1); head -c $((free - 40))M /dev/urandom >filler; df -m .";
    println!("{}", UPLOADS.sh(fleet, script)?);
    start_uploads(fleet)?;
    let backup = UPLOADS.back_up(fleet)?;
    ensure!(backup["consistency"] == "paused", "{backup}");
    stop_uploads(fleet)?;
    UPLOADS.back_up(fleet)?;
    ensure_backed_up(fleet, UPLOADS)
}

/// Runs a script that moves the volume, and gives the pod the new directory.
fn move_uploads(fleet: &Fleet, script: &str) -> Result<()> {
    let n1 = fleet.node("n1")?;
    stop_uploads(fleet)?;
    sh(n1, script)?;
    kubectl(n1, &["delete", "pod", "--selector=app=uploads"])?;
    UPLOADS.await_pods(fleet)
}

pub fn every_named_file_outlives_the_site(fleet: &mut Fleet) -> Result<()> {
    // The restore would spend its time on the data of the other steps.
    for store in STORES {
        fill(fleet, store, "true")?;
    }
    start_uploads(fleet)?;
    let writer = site::start_writer(fleet)?;
    let load = site::start_pgbench(fleet)?;
    for _ in 1..BACKUPS {
        back_up_together(fleet, &[site::DATA])?;
    }
    let (rows, earlier) = (writer.rows(), names(fleet)?);
    back_up_together(fleet, &[])?;
    drop((writer, load));

    lose_machines(fleet)?;
    let coordinator = format!("restore --advertise {}:7443", fleet.coordinator.ip());
    says(fleet, &reading(&coordinator), 0, &["Coordinator restored"])?;
    fleet.enroll_all(&fleet.nodes)?;
    says(fleet, &reading(restore("").trim_end()), 0, &[])?;
    site::ensure_intact(fleet, &rows)?;

    let named = names(fleet)?;
    ensure!(named.is_superset(&earlier), "the database has lost names");
    let whole = UPLOADS.sh(fleet, "find . -type f -exec cat {} +")?;
    let whole = BTreeSet::from_iter(whole.lines().map(str::to_owned));
    let missing = Vec::from_iter(named.difference(&whole));
    ensure!(missing.is_empty(), "the database names {missing:?}");
    println!("all {} named files are there", named.len());
    stop_uploads(fleet)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// Checks that both volumes are paused at one instant, even if only one is named.
fn back_up_together(fleet: &Fleet, claims: &[&str]) -> Result<()> {
    let backups = backups::back_up(fleet, claims)?;
    for claim in [site::DATA, &UPLOADS.claim()] {
        let backup = backups.iter().find(|it| it["claim"] == claim);
        let backup = backup.cloned().unwrap_or_default();
        println!("{backup}");
        let is_together = backup["apart"] == false && backup["consistency"] == "paused";
        ensure!(is_together, "{claim} in {backups:?}");
    }
    Ok(())
}

fn start_uploads(fleet: &Fleet) -> Result<()> {
    let before = eventually(3 * SOON, "the database", || names(fleet).map(Some))?;
    UPLOADS.sh(fleet, "touch on")?;
    eventually(SOON, "uploads", || {
        Ok((names(fleet)?.len() > before.len()).then_some(()))
    })
}

/// The pod finishes the file that it has begun.
fn stop_uploads(fleet: &Fleet) -> Result<()> {
    UPLOADS.sh(fleet, "rm -f on; sleep 1").map(drop)
}

fn names(fleet: &Fleet) -> Result<BTreeSet<String>> {
    let names = exec(fleet, "db-0", "psql -Atc 'SELECT name FROM uploads'")?;
    Ok(names.lines().map(str::to_owned).collect())
}
