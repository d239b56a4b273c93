//! Keeps enough of a disk free that the kubelet evicts no pod, and that etcd can write.

use super::failure::Result;
use super::tree::Folder;
use quorate_proto::limits::eviction_reserve;
use quorate_proto::v1::{Code, FileSystem, Problem};
use rustix::fs::{StatVfs, fstatvfs};
use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};

/// The free space is read again after this many bytes.
const CHECK_EVERY: u64 = 8 << 20;
/// What a file counts for besides its content.
pub const ENTRY_BYTES: u64 = 4096;
/// One in so many inodes stays free. By default, the kubelet evicts pods when less than one in 20 is.
const INODE_RESERVE: u64 = 10;

pub fn file_system(disk: &StatVfs) -> FileSystem {
    let used = disk.f_blocks.saturating_sub(disk.f_bfree);
    FileSystem {
        used_bytes: used.saturating_mul(disk.f_frsize),
        free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        holds_etcd: false,
    }
}

pub struct Room {
    on: File,
    unchecked: AtomicU64,
}

impl Room {
    pub fn of(folder: &Folder) -> Result<Room> {
        Ok(Room {
            on: folder.file.try_clone()?,
            unchecked: AtomicU64::new(0),
        })
    }

    pub fn require(&self, bytes: u64) -> Result<()> {
        let disk = fstatvfs(&self.on)?;
        let space = file_system(&disk);
        let reserve = eviction_reserve(space.used_bytes, space.free_bytes);
        let cause = if space.free_bytes < reserve.saturating_add(bytes) {
            let [needed, free, reserve] =
                [bytes, space.free_bytes, reserve].map(|it| it.div_ceil(1 << 20));
            format!(
                "it needs {needed} MiB more and {free} MiB are free, but {reserve} MiB must stay free so that the kubelet evicts no pods"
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
