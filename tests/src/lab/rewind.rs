//! Saves and restores a host's disk, so that a test can start over without creating new hosts.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use nix::mount::{MntFlags, umount2};

use super::host::{Host, UPPER, WORK};
use super::machine;

const SAVED: &str = "saved";

impl Host {
    /// Saves the disk of a powered-off host, except containerd's and the kubelet's directories.
    pub fn save_disk(&self) -> Result<()> {
        let save = || -> Result<()> {
            ensure!(!self.running(), "it is running");
            let saved = self.dir().join(SAVED);
            remove(&saved)?;
            copy(&self.dir().join(UPPER), &saved)
        };
        save().with_context(|| format!("{self}: cannot save its disk"))
    }

    /// Restores the saved disk of a powered-off host.
    pub fn rewind_disk(&self) -> Result<()> {
        let rewind = || -> Result<()> {
            ensure!(!self.running(), "it is running");
            umount2(&self.disk(), MntFlags::MNT_DETACH)?;
            // overlayfs layers must not change while mounted, so both are recreated after the unmount.
            let (upper, work) = (self.dir().join(UPPER), self.dir().join(WORK));
            remove(&upper)?;
            remove(&work)?;
            copy(&self.dir().join(SAVED), &upper)?;
            fs::create_dir(&work)?;
            self.mount_disk()
        };
        rewind().with_context(|| format!("{self}: cannot rewind its disk"))
    }
}

fn remove(folder: &Path) -> Result<()> {
    match folder.exists() {
        true => Ok(fs::remove_dir_all(folder)?),
        false => Ok(()),
    }
}

/// Preserves overlayfs metadata, such as whiteouts.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let words = ["-a", "--reflink=auto", "--"].map(Path::new);
    machine::run("cp", words.into_iter().chain([from, to])).map(drop)
}
