//! Keeps pods from filling a disk that the node needs too. It runs in `quorate-fence.service`, and needs neither the API nor a coordinator.
//!
//! A plain directory has no quota. While less than the floor is free, the [`writes`] of the pods that have a volume on that disk are
//! therefore refused. One `fallocate` can pass the floor between two looks at the disk, and a spare file is given up for that.

mod writes;

use super::levels::{Levels, Sharers, free_bytes};
use super::mounts::{Mounts, PodMount};
use crate::host::cgroups;
use crate::paths::Paths;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The next look comes before a writer of so many bytes a second has reached the floor.
const FASTEST_WRITER: f64 = 4e9;
/// A container takes longer than this to start, so one that restarts on a full disk has its limit in time.
const MIN_REST: Duration = Duration::from_millis(20);
const MAX_REST: Duration = Duration::from_secs(1);
/// The levels change only with the kubelet's settings and the size of the disk.
const LEVELS_LAST: Duration = Duration::from_secs(10);
/// It is less than any floor, so its room does not go to the pods.
const SPARE_BYTES: u64 = 256 << 20;
const SPARE_FILE: &str = "spare-room";

/// It has a thread of its own, because a disk can hang.
pub fn start(paths: Paths) {
    std::thread::spawn(move || {
        let mut floor = Floor::new(paths);
        loop {
            let rest = match Mounts::of_host() {
                Ok(mounts) => floor.enforce(&Vec::from_iter(mounts.writable_volumes())),
                Err(problem) => {
                    floor.note(Err(io::Error::other(problem.to_string())));
                    MAX_REST
                }
            };
            std::thread::sleep(rest);
        }
    });
}

/// A file system with volumes that are in use.
#[derive(Clone, Copy)]
struct Disk {
    free: u64,
    levels: Levels,
}

impl Disk {
    fn is_full(&self) -> bool {
        self.free < self.levels.floor
    }

    fn rest(&self) -> Duration {
        if self.levels.floor == 0 {
            return MAX_REST;
        }
        let left = self.free.saturating_sub(self.levels.floor);
        Duration::from_secs_f64(left as f64 / FASTEST_WRITER).clamp(MIN_REST, MAX_REST)
    }
}

struct Floor {
    paths: Paths,
    /// By device.
    levels: BTreeMap<u64, Levels>,
    levels_read: Instant,
    /// The UIDs of the pods that may have a limit. `None` before the first look, when any may have one from an earlier run.
    limited: Option<BTreeSet<String>>,
    last_error: Option<String>,
}

impl Floor {
    fn new(paths: Paths) -> Floor {
        Floor {
            paths,
            levels: BTreeMap::new(),
            levels_read: Instant::now(),
            limited: None,
            last_error: None,
        }
    }

    /// Returns the time until the next look.
    fn enforce(&mut self, mounts: &[PodMount]) -> Duration {
        if self.levels_read.elapsed() > LEVELS_LAST {
            self.levels.clear();
            self.levels_read = Instant::now();
        }
        let mut disks = BTreeMap::new();
        let mut refused = BTreeSet::new();
        for mount in mounts {
            // The kubelet may have unmounted it since.
            let Ok((device, disk)) = self.disk_at(&mount.point) else {
                continue;
            };
            disks.insert(device, disk);
            refused.extend(disk.is_full().then(|| mount.pod_uid.clone()));
        }
        // The pods come first, so that they cannot take the spare file's room.
        let limited = self.limit_only(refused);
        let spared = tend_spare(&self.paths, &disks);
        self.note(limited.and(spared));
        disks.values().map(Disk::rest).min().unwrap_or(MAX_REST)
    }

    fn disk_at(&mut self, point: &Path) -> io::Result<(u64, Disk)> {
        let device = point.metadata()?.dev();
        let space = statvfs(point)?;
        let read = || Levels::of(&self.paths, Sharers::of(&self.paths, device), &space);
        let disk = Disk {
            free: free_bytes(&space),
            levels: *self.levels.entry(device).or_insert_with(read),
        };
        Ok((device, disk))
    }

    /// Refuses the writes of these pods, and allows those of all others again.
    fn limit_only(&mut self, refused: BTreeSet<String>) -> io::Result<()> {
        if refused.is_empty() && self.limited.as_ref().is_some_and(BTreeSet::is_empty) {
            return Ok(());
        }
        let before = self.limited.take();
        let mut limited = BTreeSet::new();
        let mut result = Ok(());
        for (uid, pod) in cgroups::of_pods(&self.paths).unwrap_or_default() {
            let was_limited = before.as_ref().map(|all| all.contains(&uid));
            if refused.contains(&uid) {
                if was_limited != Some(true) {
                    tracing::warn!(
                        pod = uid,
                        "refusing writes, because its volume's disk is full"
                    );
                }
                result = result.and(writes::refuse(&pod));
                limited.insert(uid);
            } else if was_limited != Some(false) {
                let lifted = writes::allow(&pod);
                // A process may have passed its limit to a child meanwhile, so the pod is read until none has one.
                limited.extend((!matches!(lifted, Ok(0))).then_some(uid));
                result = result.and(lifted.map(drop));
            }
        }
        self.limited = Some(limited);
        result
    }

    /// Logs an error only when it differs from the one before.
    fn note(&mut self, result: io::Result<()>) {
        let error = result.err().map(|error| error.to_string());
        if error.is_some() && error != self.last_error {
            tracing::warn!(error, "cannot keep volumes from filling the disk");
        }
        self.last_error = error;
    }
}

fn spare_file(paths: &Paths) -> PathBuf {
    paths.state().join(SPARE_FILE)
}

/// Keeps the spare file while pods have volumes on its disk, and deletes it when that disk runs out.
fn tend_spare(paths: &Paths, disks: &BTreeMap<u64, Disk>) -> io::Result<()> {
    let path = spare_file(paths);
    let allocated = path.metadata().ok().map(|it| it.blocks() * 512);
    let disk = disks.get(&paths.state().metadata()?.dev());
    let Some(disk) = disk.filter(|it| it.free > SPARE_BYTES / 2) else {
        return allocated.map_or(Ok(()), |_| fs::remove_file(&path));
    };
    if allocated < Some(SPARE_BYTES) && disk.free > disk.levels.reserve + SPARE_BYTES {
        fallocate(
            File::create(&path)?,
            FallocateFlags::empty(),
            0,
            SPARE_BYTES,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
