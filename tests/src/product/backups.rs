//! A cluster whose local volumes are backed up to a directory that outlives its hosts.

mod store;

pub use store::Store;

use super::Fleet;
use super::kubernetes::{self, kubectl};
use crate::kit;
use crate::lab::eventually;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// PostgreSQL as the StatefulSet `db`, for a node with the label `database=yes`.
pub const DATABASE: &str = include_str!("backups/database.yaml");
/// Both are in [`Lab::STORAGE`](crate::lab::Lab::STORAGE).
pub const LOCATION: &str = "/media/storage/backups";
const KEY: &str = "/media/storage/key.txt";
const CONTROL_PLANE: &str = "n1";
/// Allows for gigabytes or millions of files on two cores.
pub const LONG: Duration = Duration::from_secs(1_200);
const SOON: Duration = Duration::from_secs(120);

/// Forms a cluster of n1 and the workers, with the class of local volumes and the database's image. The database may run on `database_node`.
pub fn form(fleet: &Fleet, cluster: &str, workers: &[&str], database_node: &str) -> Result<()> {
    let images = tempfile::tempdir()?;
    kit::notes::pack_database(images.path())?;
    fleet.add_artifacts(images.path())?;
    let text = kubernetes::file(fleet, cluster, &[CONTROL_PLANE], workers, None)?;
    let text = text.replace(", labels: {tier: app}", "");
    let node = format!("{{name: {database_node},");
    let text = text.replacen(&node, &format!("{node} labels: {{database: 'yes'}},"), 1);
    fleet.apply(&(text + "storage: {local: {}}\n"), LONG)?;
    let n1 = fleet.node(CONTROL_PLANE)?;
    eventually(SOON, "the storage class", || {
        kubectl(n1, &["get", "storageclass/quorate-local"]).map(Some)
    })
    .map(drop)
}

/// Returns once every claim has a backup. The schedule then takes another only for a claim that is new, has failed or has got other data.
pub fn turn_on(fleet: &Fleet, cluster: &str) -> Result<()> {
    let host = &fleet.coordinator;
    host.install_folder(&fleet.lab.debs(&["age"])?)?;
    host.ok(["mkdir", "--mode=777", LOCATION])?;
    host.ok(["age-keygen", "-o", KEY])?;
    let recipient = host.ok(["age-keygen", "-y", KEY])?;
    let section = format!(
        "backups: {{location: {LOCATION}, recipient: {}, copiedElsewhere: true, volumes: {{every: 24h}}}}\n",
        recipient.trim()
    );
    fleet.apply(&(fleet.applied()? + &section), LONG)?;
    eventually(SOON, "a backup of all claims", || {
        back_up(fleet, &[]).map(Some)
    })?;
    eventually(SOON, "the backups to rest", || {
        let status = fleet.status(cluster)?["backups"].take();
        let rests = status["activity"] == "" && status["problem"].is_null();
        ensure!(rests, "{status}");
        Ok(Some(()))
    })
}

/// Runs `quorate volume backup` with these arguments, and returns each `VolumeBackup`.
pub fn back_up(fleet: &Fleet, arguments: &[&str]) -> Result<Vec<Value>> {
    let words = [&["volume", "backup", "-o", "json"], arguments].concat();
    let printed = fleet.succeeds(&words, LONG)?.stdout;
    let mut done: Value = serde_json::from_str(&printed).context(printed)?;
    Ok(serde_json::from_value(done["backups"].take())?)
}

/// Adds the flags with which a command reads the location.
pub fn reading(words: &str) -> String {
    format!("{words} --from {LOCATION} --identity {KEY}")
}

/// The size of each file at the location, by its path on the machine.
pub fn stored(fleet: &Fleet) -> Result<BTreeMap<PathBuf, u64>> {
    sizes_below(&fleet.lab.storage().join("backups"))
}

/// A file that is renamed or deleted meanwhile may be left out.
pub fn sizes_below(top: &Path) -> Result<BTreeMap<PathBuf, u64>> {
    let mut sizes = BTreeMap::new();
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            match entry.metadata() {
                Ok(found) if found.is_dir() => folders.push(entry.path()),
                Ok(found) => sizes.extend([(entry.path(), found.len())]),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(sizes)
}

/// Whether a file at the location is a pack or its index.
pub fn is_in_packs(path: &Path) -> bool {
    path.parent().is_some_and(|it| it.ends_with("packs"))
}
