//! Saves and restores a host's disk, so that a test can start from a state that is slow to reach.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use nix::mount::{MntFlags, umount2};

use super::{Host, LAYERS, WORK};
use crate::lab::machine;

impl Host {
    /// Copies the disk of a powered-off host into a directory of its name in `folder`.
    pub fn save_disk(&self, folder: &Path) -> Result<()> {
        ensure!(!self.running(), "{self} is running");
        copy(&self.dir(), &folder.join(self.name()))
            .with_context(|| format!("{self}: cannot save its disk"))
    }

    /// Replaces the disk of a powered-off host by the one that is saved in `folder`.
    pub fn restore_disk(&self, folder: &Path) -> Result<()> {
        let restore = || -> Result<()> {
            ensure!(!self.running(), "it is running");
            // overlayfs layers must not change while they are mounted.
            umount2(&self.disk(), MntFlags::MNT_DETACH)?;
            copy(&folder.join(self.name()), &self.dir())?;
            let work = self.dir().join(WORK);
            fs::remove_dir_all(&work)?;
            fs::create_dir(&work)?;
            self.mount_disk()
        };
        restore().with_context(|| format!("{self}: cannot restore its disk"))
    }
}

/// Programs and files that are named by their digest are most of a disk. They are never changed in place, so they are only linked.
/// `cp` preserves overlayfs metadata, such as whiteouts.
const COPY: &str = r#"cp --archive --link -- "$1" "$2"; cd "$1"
    find . -type f ! -perm /111 -regextype egrep ! -regex '.*/[0-9a-f]{64}[^/]*' \
        -exec cp --archive --parents --sparse=always --remove-destination --target-directory="$2" {} +"#;

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let copy_layer = |layer| copy_folder(&from.join(layer), &to.join(layer));
    LAYERS.into_iter().try_for_each(copy_layer)
}

/// Replaces `to` by a copy of `from`.
pub fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    let words = ["-ec", COPY, "sh"].map(Path::new);
    machine::run("sh", words.into_iter().chain([from, to])).map(drop)
}
