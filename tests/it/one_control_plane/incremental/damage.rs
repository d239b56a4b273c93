//! A pack that is missing, and one with a wrong byte.

use super::tree::{describe, ensure_backed_up, ensure_same, fill, random_parts};
use super::{MIB, packs};
use crate::support::expect::ensure_says;
use crate::support::fleets::FORM;
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::Output;
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{self, LOCATION, Store, reading};
use serde_json::Value;
use std::fs;

pub const DAMAGED: Store = Store::alone("damaged", "w1");
const PARTS: usize = 24;

pub fn damaged_packs_are_named_and_sent_again(fleet: &Fleet) -> Result<()> {
    let keep = "rm -rf /root/intact; cp -a . /root/intact";
    let script = format!("{}; {keep}", random_parts(PARTS as u64));
    fill(fleet, DAMAGED, &script)?;
    let intact = describe(fleet, DAMAGED)?;
    let before = packs::all(fleet)?;
    let backup = DAMAGED.back_up(fleet)?;
    let id = backup["id"].as_str().context("the backup has no ID")?;
    let point = point_with(fleet, id)?;
    ensure!(point["complete"] == true, "{point}");

    damage(packs::since(fleet, &before)?)?;
    let point = point_with(fleet, id)?;
    ensure!(point["complete"] == false, "{point}");

    let path = DAMAGED.path(fleet)?;
    let refused = restore(fleet, &format!("--backup {id}"))?;
    ensure_says(&refused, 1, &["part-", "--partial"])?;
    ensure!(DAMAGED.path(fleet)? == path, "the volume was replaced");
    ensure_same(&describe(fleet, DAMAGED)?, &intact)?;

    let partial = restore(fleet, &format!("--backup {id} --partial"))?;
    ensure!(DAMAGED.path(fleet)? != path, "the volume was not replaced");
    let restored = describe(fleet, DAMAGED)?;
    let lost = intact.difference(&restored);
    let lost = Vec::from_iter(lost.filter_map(|line| line.rsplit('/').next()));
    ensure!((2..PARTS / 2).contains(&lost.len()), "lost: {lost:?}");
    ensure_says(&refused, 1, &lost)?;
    ensure_says(&partial, 0, &lost)?;

    // Only `--check` is sure to read the pack with the wrong byte.
    DAMAGED.sh(fleet, "cp -a /root/intact/. .; rm -r /root/intact")?;
    let healed = backups::back_up(fleet, &["--check", &DAMAGED.claim()])?;
    let id = healed.first().and_then(|it| it["id"].as_str());
    let point = point_with(fleet, id.context("no backup")?)?;
    ensure!(point["complete"] == true, "{point}");
    ensure_backed_up(fleet, DAMAGED)
}

/// The packs with the list of files are small, and stay as they are.
fn damage(mut packs: packs::Packs) -> Result<()> {
    packs.retain(|_, bytes| *bytes > 8 * MIB);
    let [deleted, .., changed] = Vec::from_iter(packs.keys())[..] else {
        bail!("too few packs: {packs:?}");
    };
    fs::remove_file(deleted)?;
    let mut bytes = fs::read(changed)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    Ok(fs::write(changed, bytes)?)
}

/// The newest restore point with this backup of a volume, as the location has it.
fn point_with(fleet: &Fleet, id: &str) -> Result<Value> {
    let listed = fleet.json(&["backups", "list", "--from", LOCATION])?;
    let has_it = |point: &&Value| {
        let mut volumes = point["volumes"].as_array().into_iter().flatten();
        volumes.any(|volume| volume["id"] == id)
    };
    let mut points = listed["points"].as_array().into_iter().flatten();
    let point = points.find(has_it).cloned();
    point.with_context(|| format!("no point has {id}: {listed}"))
}

fn restore(fleet: &Fleet, flags: &str) -> Result<Output> {
    let claim = DAMAGED.claim();
    let line = reading(&format!(
        "volume restore {claim} --yes --progress plain {flags}"
    ));
    let output = fleet.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
    println!("# quorate {line}\n{}", output.printed());
    Ok(output)
}
