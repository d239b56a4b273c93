//! The directory that all hosts share. Like a network share, it is another file system than their disks, which quorate keeps 15% free.

use super::host::copy_folder;
use super::layout::Layout;
use super::sweep::{mounts_below, remove_dir};
use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};
use std::fs;
use std::path::Path;

const UPPER: &str = "upperdir";

/// Does nothing if a kept lab has it already.
pub(super) fn prepare(layout: &Layout) -> Result<()> {
    let point = layout.storage();
    if !mounts_below(&point)?.is_empty() {
        return Ok(());
    }
    fs::create_dir_all(&point)?;
    let mut options = Vec::new();
    for layer in ["lowerdir", UPPER, "workdir"] {
        let folder = layout.storage_layers().join(layer);
        fs::create_dir_all(&folder)?;
        options.push(format!("{layer}={}", folder.display()));
    }
    let overlay = Some("overlay");
    let options = options.join(",");
    mount(overlay, &point, overlay, MsFlags::empty(), Some(&*options))
        .context("cannot mount the hosts' shared storage")
}

/// Replaces its files with those of a saved lab. No host may be running.
pub(super) fn restore(layout: &Layout, saved: &Path) -> Result<()> {
    remove_dir(&layout.storage())?;
    copy_folder(saved, &layout.storage_layers().join(UPPER))?;
    prepare(layout)
}
