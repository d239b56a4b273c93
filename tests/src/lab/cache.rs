//! Caches directories that are slow to create, for all labs and later runs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::layout::{Layout, digest};
use super::lock;

/// The directory for this kind and key. If it does not exist, `make` fills an empty one, which is renamed into place
/// only on success.
pub fn folder(kind: &str, key: &[&str], make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let layout = Layout::from_env()?;
    let folder = layout.home().join(format!("{kind}-{:016x}", digest(key)));
    let _lock = lock::shared_resource(&layout, &folder)?;
    if folder.is_dir() {
        return Ok(folder);
    }
    let unfinished = folder.with_extension("unfinished");
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    fs::create_dir(&unfinished)?;
    eprintln!("lab: creating {} (first use only)", folder.display());
    make(&unfinished).with_context(|| format!("cannot create {}", folder.display()))?;
    fs::rename(&unfinished, &folder)?;
    Ok(folder)
}

/// Like [`folder`], for large directories whose key changes often. A new one replaces all others of its kind.
pub fn only_folder(
    kind: &str,
    key: &[&str],
    make: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    folder(kind, key, |new| {
        for entry in fs::read_dir(Layout::from_env()?.home())? {
            let (entry, prefix) = (entry?, format!("{kind}-"));
            let same_kind = entry.file_name().to_string_lossy().starts_with(&prefix);
            if same_kind && entry.file_type()?.is_dir() && entry.path() != new {
                fs::remove_dir_all(entry.path())?;
            }
        }
        make(new)
    })
}
