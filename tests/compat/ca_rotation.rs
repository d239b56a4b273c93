//! Today's coordinator finds a rotation of its CA where 0.4.0 has left it.

use crate::coordinator::Coordinator;
use crate::outputs::STARTUP;
use crate::release::{Release, V0_4};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use std::fs;

fn coordinator_at(stage: &str) -> Result<Coordinator> {
    let release = Release::unpack(V0_4)?;
    let backup = release.backup(stage)?;
    Coordinator::on_records(release, backup)
}

#[test]
fn a_paused_rotation_waits_for_the_agents() -> Result<()> {
    let coordinator = coordinator_at("ca-paused")?;
    eventually(STARTUP, "the stage of the rotation", || {
        let mut dry_run = coordinator.command("coordinator rotate-ca --dry-run")?;
        let output = dry_run.output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        ensure!(printed.contains("--complete"), "{output:?}");
        Ok(Some(()))
    })
}

#[test]
fn a_completed_rotation_replaces_the_ca_on_the_disk() -> Result<()> {
    let coordinator = coordinator_at("ca-completed")?;
    let records = coordinator.release.backup("ca-completed")?.records;
    eventually(STARTUP, "the new CA", || {
        let stored = fs::read_to_string(coordinator.release.path("state/ca/ca.crt"))?;
        Ok((records["meta/next-ca"]["cert_pem"] == stored).then_some(()))
    })
}
