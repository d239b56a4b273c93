//! Opens the store. If the database and the WAL are intact, the WAL is replayed. Otherwise the database is rebuilt from the newest export
//! and the WAL.

use super::disk::{Disk, check_space, sync_folder, wait_for_release};
use super::lock::Lock;
use super::record::{Records, Revision};
use super::{StoreError, export, wal};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The number of revisions skipped after a restore, so that the revisions of lost commits are not reused.
pub const GAP: u64 = 1_000_000;
const DAMAGED: &str = "db.damaged-";
/// The file in a moved-aside database directory that describes the corruption.
const NOTE: &str = "quorate-note.txt";

pub(crate) struct Opened {
    pub disk: Disk,
    pub records: Records,
    pub lock: Lock,
    pub notices: Vec<String>,
}

/// The paths in the store's directory.
#[derive(Clone, Debug)]
pub(crate) struct Paths {
    pub folder: PathBuf,
}

impl Paths {
    pub fn new(folder: &Path) -> Self {
        let folder = folder.to_owned();
        Paths { folder }
    }

    pub fn database(&self) -> PathBuf {
        self.folder.join("db")
    }

    pub fn exports(&self) -> PathBuf {
        self.folder.join("exports")
    }

    fn import(&self) -> PathBuf {
        self.folder.join("db.import")
    }
}

pub(crate) fn open(paths: &Paths) -> Result<Opened, StoreError> {
    for folder in [&paths.folder, &paths.exports()] {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
            .map_err(|error| StoreError::io("create", folder, &error))?;
    }
    let lock = Lock::take(&paths.folder)?;
    export::remove_unfinished(&paths.exports())?;
    remove_folder(&paths.import())?;
    let (disk, records) = match attempt(paths)? {
        Attempt::Whole(disk, records) => (compacted(paths, disk, &records)?, records),
        Attempt::Damaged(reason, salvaged) => {
            restore(paths, &reason, salvaged)?;
            Disk::open(&paths.database())?
        }
    };
    Ok(Opened {
        disk,
        records,
        lock,
        notices: notices(&paths.folder)?,
    })
}

enum Attempt {
    Whole(Disk, Records),
    /// The reason, and the records that could be salvaged.
    Damaged(String, Option<Records>),
}

fn attempt(paths: &Paths) -> Result<Attempt, StoreError> {
    let exports = paths.exports();
    let exported = export::list(&exports)?.last().map(|(at, _)| *at);
    if !paths.database().exists() {
        // A crash during a restore also leaves this state.
        if exported.is_some() || !wal::list(&exports)?.is_empty() {
            return Ok(Attempt::Damaged("the database is missing".to_owned(), None));
        }
        Disk::create(&paths.import(), &Records::default())?;
        rename(&paths.import(), &paths.database())?;
        sync_folder(&paths.folder)?;
    }
    let (mut disk, mut records) = match Disk::open(&paths.database()) {
        Ok(opened) => opened,
        Err(StoreError::Corrupt(reason)) => return Ok(Attempt::Damaged(reason, None)),
        Err(other) => return Err(other),
    };
    let replay = wal::after(&exports, records.revision)?;
    let reached = replay.reached;
    let committed = replay.committed.max(disk.target());
    let is_consistent = reached >= disk.target();
    let caught_up = match exported.filter(|at| records.revision < *at) {
        Some(exported) => Err(behind(records.revision, exported)),
        None if reached < committed => Err(behind(reached, committed)),
        // A killed process may not have synced its last write, which is relied on from now on.
        None if reached == records.revision => disk.sync(),
        None => disk.write(&records, &replay.writes, reached),
    };
    records.advance(replay.writes, reached);
    match caught_up {
        Ok(()) => Ok(Attempt::Whole(disk, records)),
        Err(StoreError::Corrupt(reason)) => {
            disk.abandon();
            Ok(Attempt::Damaged(reason, is_consistent.then_some(records)))
        }
        Err(other) => Err(other),
    }
}

/// sled reuses freed space but never shrinks its file, so this rewrites the database. If that fails, the old one stays in use.
pub(super) fn compacted(paths: &Paths, disk: Disk, records: &Records) -> Result<Disk, StoreError> {
    if !disk.is_mostly_empty(records) || check_space(&paths.folder).is_err() {
        return Ok(disk);
    }
    disk.close()?;
    let new = paths.import();
    let old = paths.database();
    let exchanged = Disk::create(&new, records).and_then(|()| {
        wait_for_release(&old)?;
        wait_for_release(&new)?;
        renameat2(AT_FDCWD, &new, AT_FDCWD, &old, RenameFlags::RENAME_EXCHANGE)
            .map_err(|errno| StoreError::io("exchange", &old, &errno.into()))
    });
    sync_folder(&paths.folder)?;
    if let Err(error) = exchanged.and(remove_folder(&new)) {
        tracing::warn!(%error, "the database was not compacted");
    }
    Disk::open_known(&old)
}

pub(super) fn behind(found: Revision, committed: Revision) -> StoreError {
    let found = found.0;
    let committed = committed.0;
    StoreError::Corrupt(format!(
        "the database ends at revision {found}, but {committed} was committed"
    ))
}

/// Builds the new database beside the old one and then swaps them, so that a crash at any point loses nothing.
fn restore(paths: &Paths, reason: &str, salvaged: Option<Records>) -> Result<(), StoreError> {
    let copies = salvaged.into_iter().chain(backup(&paths.exports())?);
    let Some(mut records) = copies.max_by_key(|it| it.revision) else {
        return Err(StoreError::Corrupt(format!(
            "{}: {reason}; there is no export to restore from",
            paths.database().display()
        )));
    };
    let restored = records.revision;
    let exported = export::list(&paths.exports())?.pop().unwrap_or_default().0;
    let highest = wal::after(&paths.exports(), restored)?
        .committed
        .max(exported);
    records.revision = Revision(highest.0.saturating_add(GAP));
    // No WAL segment spans the revision gap, so an export is needed.
    export::write(&paths.exports(), &records)?;
    Disk::create(&paths.import(), &records)?;
    let database = paths.database();
    let aside = paths
        .folder
        .join(format!("{DAMAGED}{}", quorate_system::clock::unix_ms()));
    if database.exists() {
        rename(&database, &aside)?;
    } else {
        fs::create_dir(&aside).map_err(|error| StoreError::io("create", &aside, &error))?;
    }
    let note = format!("{reason}; restored to revision {}", restored.0);
    let path = aside.join(NOTE);
    fs::write(&path, &note).map_err(|error| StoreError::io("write", &path, &error))?;
    rename(&paths.import(), &database)?;
    sync_folder(&paths.folder)?;
    tracing::error!(%note, aside = %aside.display(), "the store was damaged and has been restored");
    Ok(())
}

/// Creates a store with these records in a directory that does not exist yet.
pub(crate) fn create(paths: &Paths, mut records: Records) -> Result<(), StoreError> {
    let parent = paths.folder.parent().unwrap_or(Path::new("/"));
    let making = Paths::new(&paths.folder.with_extension("new"));
    remove_folder(&making.folder)?;
    fs::DirBuilder::new()
        .mode(0o700)
        .create(&making.folder)
        .map_err(|error| StoreError::io("create", &making.folder, &error))?;
    records.revision = Revision(records.revision.0.saturating_add(GAP));
    Disk::create(&making.database(), &records)?;
    sync_folder(&making.folder)?;
    rename(&making.folder, &paths.folder)?;
    sync_folder(parent)
}

pub(super) fn remove_folder(folder: &Path) -> Result<(), StoreError> {
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(|error| StoreError::io("remove", folder, &error))?;
    }
    Ok(())
}

fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(|error| StoreError::io("rename", from, &error))
}

/// The newest intact export with the WAL replayed on it. Without an export, a WAL that starts at revision 0 is enough.
fn backup(exports: &Path) -> Result<Option<Records>, StoreError> {
    let exported = export::newest(exports)?;
    let has_export = exported.is_some();
    let mut records = exported.unwrap_or_default();
    let replay = wal::after(exports, records.revision)?;
    records.advance(replay.writes, replay.reached);
    Ok((has_export || records.revision > Revision::default()).then_some(records))
}

/// Returns a notice for each corrupt database that was moved aside. Deleting the directory clears the notice.
fn notices(folder: &Path) -> Result<Vec<String>, StoreError> {
    let fail = |error: std::io::Error| StoreError::io("list", folder, &error);
    let mut notices = Vec::new();
    for entry in fs::read_dir(folder).map_err(fail)? {
        let path = entry.map_err(fail)?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if name.is_some_and(|name| name.starts_with(DAMAGED)) {
            let note = fs::read_to_string(path.join(NOTE));
            notices.push(format!(
                "the coordinator's store was damaged: {}. Check `quorate status` of every cluster, then delete the damaged copy {} to clear this notice",
                note.unwrap_or_else(|_| "restored from an export".to_owned()),
                path.display()
            ));
        }
    }
    notices.sort();
    Ok(notices)
}
