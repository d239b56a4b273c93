//! Caches directories that are slow to create, for all labs and later runs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::layout::{Layout, digest};
use super::lock;

const DIGEST_DIGITS: usize = 16;

/// The directory for this kind and key. If it does not exist, `make` fills an empty one, which is renamed into place
/// only on success.
pub fn folder(kind: &str, key: &[&str], make: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let layout = Layout::from_env()?;
    let folder = layout
        .home()
        .join(format!("{kind}-{:0DIGEST_DIGITS$x}", digest(key)));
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
        // Another kind's name may begin with this one's, but it does not go on with a digest.
        let is_digest =
            |rest: &str| rest.len() == DIGEST_DIGITS && u64::from_str_radix(rest, 16).is_ok();
        remove(kind, is_digest)?;
        make(new)
    })
}

/// Deletes the directories of this kind, and of the kinds that begin with it and a hyphen.
pub fn remove_all(kind: &str) -> Result<()> {
    remove(kind, |_| true)
}

/// `matches` gets the rest of a directory's name.
fn remove(kind: &str, matches: impl Fn(&str) -> bool) -> Result<()> {
    let prefix = format!("{kind}-");
    for entry in fs::read_dir(Layout::from_env()?.home())
        .into_iter()
        .flatten()
    {
        let entry = entry?;
        let name = entry.file_name();
        let rest = name.to_str().and_then(|name| name.strip_prefix(&prefix));
        if rest.is_some_and(&matches) && entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}
