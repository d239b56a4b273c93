//! Ends a copy before it takes the room that pods and etcd need.

use super::failure::Result;
use super::levels::{Levels, Sharers, free_bytes};
use super::tree::Folder;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use rustix::fs::fstatvfs;
use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};

/// The free space is read again after this many bytes.
const CHECK_EVERY: u64 = 8 << 20;
/// One in so many inodes stays free. By default, the kubelet evicts pods when less than one in 20 is.
const INODE_RESERVE: u64 = 10;

pub struct Room {
    on: File,
    reserve: u64,
    unchecked: AtomicU64,
}

impl Room {
    pub fn of(paths: &Paths, folder: &Folder) -> Result<Room> {
        let (device, _) = folder.status.identity;
        let levels = Levels::of(paths, Sharers::of(paths, device), &fstatvfs(&folder.file)?);
        Ok(Room {
            reserve: levels.reserve,
            on: folder.file.try_clone()?,
            unchecked: AtomicU64::new(0),
        })
    }

    /// What may be written.
    pub fn spare_bytes(&self) -> Result<u64> {
        Ok(free_bytes(&fstatvfs(&self.on)?).saturating_sub(self.reserve))
    }

    pub fn require(&self, bytes: u64) -> Result<()> {
        let disk = fstatvfs(&self.on)?;
        let free = free_bytes(&disk);
        let cause = if free < self.reserve.saturating_add(bytes) {
            let [needed, free, reserve] =
                [bytes, free, self.reserve].map(|it| it.div_ceil(1 << 20));
            format!(
                "it needs {needed} MiB more and {free} MiB are free, but {reserve} MiB must stay free for the pods"
            )
        } else if disk.f_favail < disk.f_files / INODE_RESERVE {
            "the file system has too few free inodes".to_owned()
        } else {
            return Ok(());
        };
        let what = "the node's disk has no room for a copy of the volume";
        let problem = Problem::new(Code::VolumeNoRoom, what).because(cause);
        Err(problem
            .next("free some space on that disk, or enlarge it")
            .into())
    }

    /// Call it before writing that many bytes.
    pub fn spend(&self, bytes: u64) -> Result<()> {
        if self.unchecked.fetch_add(bytes, Ordering::Relaxed) + bytes < CHECK_EVERY {
            return Ok(());
        }
        self.unchecked.store(0, Ordering::Relaxed);
        self.require(bytes)
    }
}
