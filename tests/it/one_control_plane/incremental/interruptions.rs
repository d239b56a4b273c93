//! Backups and restores that are killed halfway.

use super::tree::{describe, ensure_backed_up, ensure_same, fill, random_parts};
use super::{MIB, packs};
use crate::one_control_plane::volumes::site::says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::nodes::kill;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Background, Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{Store, reading};
use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

pub const SENT: Store = Store::alone("sent", "w1");
pub const RESTORED: Store = Store::alone("restored", "w1");
/// Half of them take long enough for a kill to arrive.
const PARTS: u64 = 80;
const BYTES: u64 = PARTS * 8 * MIB;
const ORDERS: &str = "quorate-order-*";

pub fn a_backup_continues_after_its_order(fleet: &Fleet) -> Result<()> {
    let script = format!(
        "systemctl kill --signal=STOP '{ORDERS}'; systemctl show --property=CPUWeight '{ORDERS}'; systemctl kill --signal=KILL '{ORDERS}'"
    );
    a_backup_continues(fleet, || {
        let weights = sh(SENT.host(fleet)?, &script)?;
        ensure!(weights.contains("CPUWeight=20\n"), "{weights}");
        Ok(())
    })
}

pub fn a_backup_continues_after_the_coordinator(fleet: &Fleet) -> Result<()> {
    a_backup_continues(fleet, || {
        kill(&fleet.coordinator, "quorate-coordinator.service")
    })
}

/// The schedule may repeat the backup before the command does, so the packs are counted at the location.
fn a_backup_continues(fleet: &Fleet, interrupt: impl FnOnce() -> Result<()>) -> Result<()> {
    fill(fleet, SENT, &random_parts(PARTS))?;
    let before = packs::all(fleet)?;
    let claim = SENT.claim();
    let mut command = (fleet.coordinator).spawn(["quorate", "volume", "backup", &claim])?;
    await_during(&mut command, || {
        Ok(packs::bytes(&packs::since(fleet, &before)?) > BYTES / 2)
    })?;
    interrupt()?;
    let early = packs::since(fleet, &before)?;
    ensure!(packs::bytes(&early) < BYTES, "the kill has come too late");
    command.wait(FORM)?;
    println!("{}", command.printed()?);
    fleet.wait_coordinator()?;
    fleet.wait_none_lost()?;
    await_no_order(SENT.host(fleet)?)?;

    SENT.back_up(fleet)?;
    let mut late = packs::since(fleet, &before)?;
    late.retain(|path, _| !early.contains_key(path));
    let (early, late) = (packs::bytes(&early), packs::bytes(&late));
    println!("{early} bytes were sent before the kill, and {late} after it");
    ensure!(early + late < BYTES + BYTES / 8, "too much was sent again");
    ensure_backed_up(fleet, SENT)
}

/// A file that is not written again keeps the time of its creation.
pub fn a_restore_continues(fleet: &Fleet) -> Result<()> {
    fill(fleet, RESTORED, &random_parts(PARTS))?;
    let expected = describe(fleet, RESTORED)?;
    RESTORED.back_up(fleet)?;
    RESTORED.sh(fleet, "rm part-*; touch later")?;
    let volume = RESTORED.on_machine(fleet)?;

    let line = reading(&format!(
        "volume restore {} --yes --progress plain",
        RESTORED.claim()
    ));
    let words = ["quorate"].into_iter().chain(line.split(' '));
    let mut command = fleet.coordinator.spawn(words)?;
    await_during(&mut command, || {
        Ok(arrived(&volume)?.len() as u64 > PARTS / 4)
    })?;
    command.kill()?;
    let early = arrived(&volume)?;
    await_no_order(RESTORED.host(fleet)?)?;
    ensure!(
        RESTORED.sh(fleet, "ls")? == "later\n",
        "the volume has changed"
    );

    says(fleet, &line, 0, &["continuing to send"])?;
    ensure_same(&describe(fleet, RESTORED)?, &expected)?;
    let (created, name) = early.into_iter().min().context("no file has arrived")?;
    let file = RESTORED.on_machine(fleet)?.join(name);
    let is_kept = file.metadata()?.created()? == created;
    ensure!(is_kept, "{} was written again", file.display());
    Ok(())
}

/// The creation time and the name of each part in the directory that a restore of the volume is filling.
fn arrived(volume: &Path) -> Result<Vec<(SystemTime, OsString)>> {
    let root = volume.parent().context("the volume has no parent")?;
    let mut parts = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        let is_of_the_claim = path.file_prefix() == volume.file_prefix();
        if !is_of_the_claim || path.extension().is_none_or(|it| it != "incomplete") {
            continue;
        }
        for file in fs::read_dir(path)? {
            let file = file?;
            if file.file_name().to_string_lossy().starts_with("part-") {
                parts.push((file.metadata()?.created()?, file.file_name()));
            }
        }
    }
    Ok(parts)
}

/// Looks more often than `eventually`, and fails if the command ends first.
fn await_during(command: &mut Background, has_happened: impl Fn() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + FORM;
    while !has_happened()? {
        let may_happen = command.ended()?.is_none() && Instant::now() < deadline;
        ensure!(may_happen, "nothing to interrupt: {}", command.printed()?);
        sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn await_no_order(host: &Host) -> Result<()> {
    let list = [
        "systemctl",
        "list-units",
        "--no-legend",
        "--state=running",
        ORDERS,
    ];
    eventually(SOON, "the orders to end", || {
        let running = host.ok(list)?;
        ensure!(running.trim().is_empty(), "{running}");
        Ok(Some(()))
    })
}
