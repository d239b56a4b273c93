//! The packs that the location gets during a step.

use anyhow::Result;
use quorate_tests::product::{Fleet, backups};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The size of each, by its path on the machine.
pub type Packs = BTreeMap<PathBuf, u64>;

pub fn all(fleet: &Fleet) -> Result<Packs> {
    let mut files = backups::stored(fleet)?;
    files.retain(|path, _| {
        backups::is_in_packs(path) && path.extension().is_some_and(|it| it == "age")
    });
    Ok(files)
}

pub fn since(fleet: &Fleet, before: &Packs) -> Result<Packs> {
    let mut packs = all(fleet)?;
    packs.retain(|path, _| !before.contains_key(path));
    Ok(packs)
}

pub fn bytes(packs: &Packs) -> u64 {
    packs.values().sum()
}
