//! Folders that take long to make, and that all labs and later runs share.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::lock;
use super::place::{Place, digest};

/// The folder of this kind and key. If there is none yet, `make` fills an empty one; an interrupted run leaves nothing that looks finished.
pub fn folder(kind: &str, key: &[&str], make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let place = Place::from_env()?;
    let folder = place.home().join(format!("{kind}-{:016x}", digest(key)));
    let _lock = lock::shared_resource(&place, &folder)?;
    if folder.is_dir() {
        return Ok(folder);
    }
    let unfinished = folder.with_extension("unfinished");
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    fs::create_dir(&unfinished)?;
    eprintln!("lab: making {} (once)", folder.display());
    make(&unfinished).with_context(|| format!("cannot make {}", folder.display()))?;
    fs::rename(&unfinished, &folder)?;
    Ok(folder)
}
