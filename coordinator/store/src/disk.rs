//! The database: sled 0.34, with the workarounds that make it durable.
//!
//! - sled's flush does not fsync on Linux, so a second file handle does that after each write. Large pages go to separate files in
//!   "blobs", which sled never syncs.
//! - A crash during a sled snapshot leaves "snap.*.generating", which sled would load as the newest. It is removed before opening.
//! - sled may panic on corrupt files, so every call is guarded and a panic counts as corruption.
//! - Every record has a checksum. A summary record holds their count and the sum of their checksums, to detect missing records.

use super::StoreError;
use super::record::{Record, Records, Revision, Writes};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use quorate_system::files::free_bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// sled's page cache. All records are in memory anyway, so it only serves writes.
const CACHE_BYTES: u64 = 1024 * 1024;
/// Records per batch. sled copies a page for each record and frees nothing while it applies a batch.
const BATCH: usize = 64;
/// Writes stop below this much free space, because sled cannot recover from a full disk.
const MIN_FREE: u64 = 8 * 1024 * 1024;
/// The database is compacted when it is this many times larger than its records, and larger than `SMALL_BYTES`.
const SPACE_AMPLIFICATION: u64 = 10;
const SMALL_BYTES: u64 = 8 * 1024 * 1024;
/// sled's threads exit within milliseconds unless they hang.
const RELEASE: Duration = Duration::from_secs(5);
/// flock has no timeout, so the lock is polled.
const RELEASE_POLL: Duration = Duration::from_millis(1);
/// The key of the summary record. No [`super::Key`] has this form.
const SUMMARY: &str = "summary";

pub(crate) struct Disk {
    folder: PathBuf,
    db: sled::Db,
    /// A second handle on sled's file, for fsync.
    sync: File,
    summary: Summary,
    synced_blobs: BTreeSet<PathBuf>,
}

/// The count and checksum of all records. It is written with every batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Summary {
    count: u64,
    sum: u64,
    /// The revision that the last write was to reach.
    #[serde(default)]
    target: Revision,
}

impl Disk {
    /// Opens the database and reads all records.
    pub fn open(folder: &Path) -> Result<(Self, Records), StoreError> {
        Disk::read(folder, false)
    }

    /// Opens and verifies the database without keeping its records, for callers that already have them.
    pub fn open_known(folder: &Path) -> Result<Self, StoreError> {
        Ok(Disk::open_or_make(folder, false, |_, _| {})?.0)
    }

    fn read(folder: &Path, new: bool) -> Result<(Self, Records), StoreError> {
        let mut records = Records::default();
        let (disk, revision) = Disk::open_or_make(folder, new, |key, record| {
            records.map.insert(key.into(), Arc::new(record));
        })?;
        records.revision = revision;
        Ok((disk, records))
    }

    fn open_or_make(
        folder: &Path,
        new: bool,
        found: impl FnMut(&str, Record),
    ) -> Result<(Self, Revision), StoreError> {
        remove_files(folder, |name| {
            name.starts_with("snap.") && name.ends_with(".generating")
        })?;
        wait_for_release(folder)?;
        guard(|| {
            let db = sled::Config::new()
                .path(folder)
                .mode(sled::Mode::HighThroughput)
                .flush_every_ms(None)
                .use_compression(false)
                .cache_capacity(CACHE_BYTES)
                .open()
                .map_err(|error| sled_error(folder, &error))?;
            let file = folder.join("db");
            let sync = File::open(&file).map_err(|error| StoreError::io("open", &file, &error))?;
            sync_folder(folder)?;
            let (revision, summary) = match load(folder, &db, new, found) {
                Ok(loaded) => loaded,
                Err(error) => {
                    abandon(db);
                    return Err(error);
                }
            };
            let disk = Disk {
                folder: folder.to_owned(),
                db,
                sync,
                summary,
                synced_blobs: BTreeSet::new(),
            };
            Ok((disk, revision))
        })
    }

    /// Creates a database with these records. Callers create it under a temporary name and then rename it.
    pub fn create(folder: &Path, records: &Records) -> Result<(), StoreError> {
        let (mut disk, present) = Disk::read(folder, true)?;
        let writes = records
            .map
            .iter()
            .map(|(key, record)| (Arc::clone(key), Some(Arc::clone(record))))
            .collect();
        disk.write(&present, &writes, records.revision)?;
        disk.close()
    }

    /// Returns once the writes are on disk. After an error the database must be reopened.
    ///
    /// A crash may leave some of the writes under the old revision. Recovery then replays the WAL from that revision.
    pub fn write(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let last = self.begin(base, writes, revision)?;
        self.apply(last, revision)?;
        self.sync()
    }

    /// Higher than the records' revision if a write was interrupted.
    pub fn target(&self) -> Revision {
        self.summary.target
    }

    pub fn sync(&mut self) -> Result<(), StoreError> {
        let synced = self.sync_blobs().and_then(|()| self.sync.sync_all());
        synced.map_err(|error| StoreError::io("sync", &self.folder, &error))
    }

    fn sync_blobs(&mut self) -> std::io::Result<()> {
        let folder = self.folder.join("blobs");
        let blobs = fs::read_dir(&folder)?.map(|entry| Ok(entry?.path()));
        let blobs: BTreeSet<PathBuf> = blobs.collect::<std::io::Result<_>>()?;
        let folder = (blobs != self.synced_blobs).then_some(&folder);
        for new in blobs.difference(&self.synced_blobs).chain(folder) {
            match File::open(new) {
                // sled's threads delete old blobs at any time.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                opened => opened?.sync_all()?,
            }
        }
        self.synced_blobs = blobs;
        Ok(())
    }

    /// Applies all batches but the last, which it returns.
    pub(super) fn begin(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<sled::Batch, StoreError> {
        self.summary.target = revision;
        let mut batch = sled::Batch::default();
        let changes = writes.iter().map(|(key, new)| (key, base.get(key), new));
        let changes = changes.filter(|(_, old, new)| old.is_some() || new.is_some());
        for (count, (key, old, new)) in (1..).zip(changes) {
            if let Some(old) = old {
                self.summary.remove(key, &old);
            }
            match new {
                Some(record) => {
                    self.summary.add(key, record);
                    batch.insert(key.as_bytes(), record.encode(key));
                }
                None => batch.remove(key.as_bytes()),
            }
            if count % BATCH == 0 {
                self.apply(std::mem::take(&mut batch), base.revision)?;
            }
        }
        Ok(batch)
    }

    fn apply(&self, mut batch: sled::Batch, revision: Revision) -> Result<(), StoreError> {
        batch.insert(SUMMARY, self.summary.record(revision)?.encode(SUMMARY));
        guard(|| {
            let flushed = self.db.apply_batch(batch).and_then(|()| self.db.flush());
            flushed
                .map(drop)
                .map_err(|error| sled_error(&self.folder, &error))
        })
    }

    pub fn is_mostly_empty(&self, records: &Records) -> bool {
        let bytes = records
            .map
            .iter()
            .map(|(key, it)| (key.len() + it.value.len()) as u64);
        let usual = (bytes.sum::<u64>() * SPACE_AMPLIFICATION).max(SMALL_BYTES);
        self.db.size_on_disk().is_ok_and(|size| size > usual)
    }

    pub fn close(self) -> Result<(), StoreError> {
        guard(|| {
            drop(self.db);
            self.sync
                .sync_all()
                .map_err(|error| StoreError::io("sync", &self.folder, &error))
        })
    }

    /// Drops a corrupt database without closing it.
    pub fn abandon(self) {
        abandon(self.db);
    }
}

/// Called before each commit.
pub(crate) fn check_space(folder: &Path) -> Result<(), StoreError> {
    let free = free_bytes(folder).map_err(|error| StoreError::io("stat", folder, &error))?;
    if free < MIN_FREE {
        return Err(StoreError::NoSpace(folder.to_owned()));
    }
    Ok(())
}

impl Summary {
    fn add(&mut self, key: &str, record: &Record) {
        self.count = self.count.wrapping_add(1);
        self.sum = self.sum.wrapping_add(record.sum(key));
    }

    fn remove(&mut self, key: &str, record: &Record) {
        self.count = self.count.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(record.sum(key));
    }

    fn record(&self, revision: Revision) -> Result<Record, StoreError> {
        let value = serde_json::to_vec(self).map_err(|error| StoreError::encode(SUMMARY, error))?;
        Ok(Record { revision, value })
    }
}

fn load(
    folder: &Path,
    db: &sled::Db,
    new: bool,
    mut found: impl FnMut(&str, Record),
) -> Result<(Revision, Summary), StoreError> {
    let mut counted = Summary::default();
    let mut stated = None;
    for item in db.iter() {
        let (key, bytes) = item.map_err(|error| sled_error(folder, &error))?;
        let key = std::str::from_utf8(&key)
            .map_err(|_| StoreError::Corrupt("a key is not valid UTF-8".to_owned()))?;
        let record = Record::decode(key, &bytes)?;
        if key == SUMMARY {
            stated = Some(record);
        } else {
            counted.add(key, &record);
            found(key, record);
        }
    }
    let stated = match stated {
        Some(stated) => stated,
        // A new database has no summary yet.
        None if new => return Ok((Revision::default(), counted)),
        None => return Err(StoreError::Corrupt("its summary is missing".to_owned())),
    };
    let summary: Summary = serde_json::from_slice(&stated.value)
        .map_err(|error| StoreError::Corrupt(format!("its summary is invalid: {error}")))?;
    if (summary.count, summary.sum) != (counted.count, counted.sum) {
        return Err(StoreError::Corrupt(format!(
            "the records do not match the summary (found {}, expected {})",
            counted.count, summary.count
        )));
    }
    Ok((stated.revision, summary))
}

pub(crate) fn remove_files(folder: &Path, which: fn(&str) -> bool) -> Result<(), StoreError> {
    let fail = |error: std::io::Error| StoreError::io("clean", folder, &error);
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(fail(error)),
    };
    for entry in entries {
        let entry = entry.map_err(fail)?;
        if which(&entry.file_name().to_string_lossy()) {
            fs::remove_file(entry.path()).map_err(fail)?;
        }
    }
    Ok(())
}

/// Closing would write to the files, and sled may panic on corrupt data. They stay unchanged so that they can be moved aside, and their
/// lock is released when the process exits.
fn abandon(db: sled::Db) {
    std::mem::forget(db);
}

/// sled releases its file lock only when its threads have exited, shortly after it is closed. It cannot be reopened before that.
pub(crate) fn wait_for_release(folder: &Path) -> Result<(), StoreError> {
    let file = &folder.join("db");
    let fail = |error: std::io::Error| StoreError::io("lock", file, &error);
    let mut handle = match File::open(file) {
        Ok(handle) => handle,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(fail(error)),
    };
    let deadline = Instant::now() + RELEASE;
    loop {
        handle = match Flock::lock(handle, FlockArg::LockExclusiveNonblock) {
            Ok(_released) => return Ok(()),
            Err((handle, Errno::EWOULDBLOCK)) if Instant::now() < deadline => handle,
            Err((_, errno)) => return Err(fail(errno.into())),
        };
        std::thread::sleep(RELEASE_POLL);
    }
}

pub(crate) fn sync_folder(folder: &Path) -> Result<(), StoreError> {
    File::open(folder)
        .and_then(|handle| handle.sync_all())
        .map_err(|error| StoreError::io("sync", folder, &error))
}

fn guard<T>(work: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    // State left by a panic is never reused, because the database is closed after any error.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        Err(StoreError::Corrupt(
            "the database failed an internal consistency check".to_owned(),
        ))
    })
}

/// Maps operating system errors to I/O errors, and all other sled errors to corruption.
fn sled_error(folder: &Path, error: &sled::Error) -> StoreError {
    match error {
        sled::Error::Io(io) if io.kind() == ErrorKind::StorageFull => {
            StoreError::NoSpace(folder.to_owned())
        }
        sled::Error::Io(io) if io.raw_os_error().is_some() => StoreError::io("use", folder, io),
        sled::Error::Io(_)
        | sled::Error::CollectionNotFound(_)
        | sled::Error::Unsupported(_)
        | sled::Error::ReportableBug(_)
        | sled::Error::Corruption { .. } => StoreError::Corrupt(error.to_string()),
    }
}

/// Lists the files named "<prefix><number><suffix>" in ascending order.
pub(crate) fn numbered(
    folder: &Path,
    prefix: &str,
    suffix: &str,
) -> Result<Vec<(Revision, PathBuf)>, StoreError> {
    let fail = |error: std::io::Error| StoreError::io("list", folder, &error);
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        let name = entry.file_name();
        let digits = name.to_str().and_then(|name| {
            name.strip_prefix(prefix)?
                .strip_suffix(suffix)?
                .parse()
                .ok()
        });
        if let Some(digits) = digits {
            found.push((Revision(digits), entry.path()));
        }
    }
    found.sort();
    Ok(found)
}
