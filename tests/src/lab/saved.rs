//! What is saved of a lab beside its disks.

use super::debian::Debian;
use super::record::Record;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

const FILE: &str = "lab.json";
/// The copy of the hosts' shared storage. No host can have this name.
pub(super) const STORAGE: &str = "_storage";

#[derive(Serialize, Deserialize)]
pub(super) struct SavedLab {
    pub record: Record,
    pub release: Debian,
    pub syncs: bool,
    pub shares: Vec<(PathBuf, PathBuf)>,
}

impl SavedLab {
    pub fn write(&self, folder: &Path) -> Result<()> {
        Ok(fs::write(folder.join(FILE), serde_json::to_vec(self)?)?)
    }

    pub fn read(folder: &Path) -> Result<Self> {
        let file = folder.join(FILE);
        let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(serde_json::from_slice(&bytes)?)
    }
}
