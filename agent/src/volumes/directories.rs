//! The directories that quorate makes for claims.
//!
//! `NAME` is always whole. While it is filled or deleted it is `NAME.incomplete`, which its order locks. `NAME.json` is written before
//! either has any data and is removed last, so a record without a whole or a locked directory means that an order was interrupted.
//! The lock of the root orders the short steps that change names and records.

use super::failure::{Failure, Limit, Result};
use super::locks::{self, Lock};
use super::mounts::Mounts;
use super::tree::Folder;
use crate::context::malformed;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{
    Code, Consistency, Copied, DirectoryState, ImportProgress, Problem, VolumeDirectory,
};
use quorate_proto::volumes::DirectoryPath;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const RECORD: &str = ".json";
const INCOMPLETE: &str = ".incomplete";
/// The lock of a root is held for a few synced writes, which a busy disk makes slow.
const ROOT_WAIT: Duration = Duration::from_secs(120);
/// A report holds the lock of an incomplete directory for an instant, and an order for all its work.
const WORK_WAIT: Duration = Duration::from_secs(1);
/// An import that was cancelled ends within this time.
const CANCEL_WAIT: Duration = Duration::from_secs(45);
/// For so long, an interrupted import waits for its command to be repeated.
const RESUMABLE_FOR: Duration = Duration::from_secs(24 * 3600);

/// Enums are stored by name, for the person who reads it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    claim: String,
    claim_uid: String,
    state: String,
    since_unix_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consistency: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    paused_ms: Option<u64>,
    /// An import can continue after so many bytes of its files' contents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    imported_bytes: Option<u64>,
}

impl Record {
    fn state(&self) -> DirectoryState {
        DirectoryState::from_str_name(&self.state).unwrap_or_default()
    }

    fn consistency(&self) -> Consistency {
        let name = self.consistency.as_deref();
        name.and_then(Consistency::from_str_name)
            .unwrap_or_default()
    }
}

/// The place of a directory, which may not exist.
#[derive(Clone)]
pub struct Directory {
    /// As the order names it.
    name: String,
    root: PathBuf,
    path: PathBuf,
}

impl Directory {
    pub fn at(paths: &Paths, path: &str) -> std::result::Result<Self, Problem> {
        let parsed = DirectoryPath::parse(path).ok_or_else(|| {
            malformed("the order names a path that quorate would not make").at(path)
        })?;
        Ok(Directory {
            name: path.to_owned(),
            root: paths.at(parsed.root),
            path: paths.at(path),
        })
    }

    fn record_path(&self) -> PathBuf {
        files::with_suffix(&self.path, RECORD)
    }

    fn incomplete(&self) -> PathBuf {
        files::with_suffix(&self.path, INCOMPLETE)
    }

    fn record(&self) -> Result<Option<Record>> {
        Ok(files::read_valid_json(&self.record_path())?)
    }

    fn lock_root(&self) -> Result<Lock> {
        self.lock(&self.root, ROOT_WAIT)
    }

    fn lock(&self, path: &Path, wait: Duration) -> Result<Lock> {
        match locks::take(path, &Limit::default().until(Instant::now() + wait)) {
            Err(Failure::Stopped) => Err(in_use("another order is working on it")),
            taken => taken,
        }
    }

    /// Fails if something that quorate has not made is in its place.
    pub fn is_whole(&self) -> Result<bool> {
        if !exists(&self.path)? {
            return Ok(false);
        }
        match self.record()?.is_some() && self.path.symlink_metadata()?.is_dir() {
            true => Ok(true),
            false => Err(foreign()),
        }
    }

    /// How a whole copy was made.
    pub fn copied(&self) -> Result<Copied> {
        let record = self.record()?.unwrap_or_default();
        Ok(Copied {
            consistency: record.consistency().into(),
            paused_ms: record.paused_ms.unwrap_or_default(),
            at_common_instant: false,
        })
    }

    /// Starts to fill it, in place of what an interrupted order has left. `None` if it is whole.
    pub fn begin(&self, wanted: &VolumeDirectory) -> Result<Option<Draft>> {
        files::make_folder(&self.root, 0o700)?;
        files::set_mode(&self.root, 0o700)?;
        if !self.is_whole()? && exists(&self.incomplete())? {
            let _lock = self.lock(&self.incomplete(), WORK_WAIT)?;
            files::remove_tree(&self.incomplete())?;
        }
        let _root = self.lock_root()?;
        if self.is_whole()? {
            return Ok(None);
        }
        let mut builder = fs::DirBuilder::new();
        builder.mode(0o700).create(self.incomplete())?;
        let lock = self.lock(&self.incomplete(), WORK_WAIT)?;
        let record = Record {
            claim: wanted.claim.clone(),
            claim_uid: wanted.claim_uid.clone(),
            state: wanted.state().as_str_name().to_owned(),
            since_unix_ms: wanted.since_unix_ms,
            ..Record::default()
        };
        files::write_json(&self.record_path(), &record)
            .inspect_err(|_| files::remove_if_empty(&self.incomplete()))?;
        self.draft(record, lock).map(Some)
    }

    fn draft(&self, record: Record, lock: Lock) -> Result<Draft> {
        Ok(Draft {
            folder: Folder::top(&self.incomplete())?,
            directory: self.clone(),
            record,
            is_kept: false,
            _lock: lock,
        })
    }

    /// How far earlier imports have got.
    pub fn progress(&self, wanted: &VolumeDirectory) -> Result<ImportProgress> {
        let _ended =
            exists(&self.incomplete())?.then(|| self.lock(&self.incomplete(), CANCEL_WAIT));
        let record = self.record()?.unwrap_or_default();
        let is_whole = self.is_whole()?;
        let is_used =
            is_whole && (record.state() != wanted.state() || self.check_unused().is_err());
        if is_whole && !is_used {
            self.renew(wanted)?;
        }
        let is_resumable = exists(&self.incomplete())? && !is_whole;
        Ok(ImportProgress {
            whole: is_whole && !is_used,
            used: is_used,
            bytes: record.imported_bytes.filter(|_| is_resumable).unwrap_or(0),
        })
    }

    /// A whole import that is wanted again counts as new. It would otherwise expire early, or lose to a later import of other data.
    fn renew(&self, wanted: &VolumeDirectory) -> Result<()> {
        let _root = self.lock_root()?;
        let Some(mut record) = self.record()?.filter(|it| it.state() == wanted.state()) else {
            return Ok(());
        };
        record.since_unix_ms = wanted.since_unix_ms;
        Ok(files::write_json(&self.record_path(), &record)?)
    }

    /// Continues an import that has got at least so far.
    pub fn resume(&self, bytes: u64) -> Result<Draft> {
        let lock = self.lock(&self.incomplete(), WORK_WAIT)?;
        let record = self.record()?.filter(|it| it.imported_bytes >= Some(bytes));
        self.draft(
            record.ok_or_else(|| in_use("another import has begun anew"))?,
            lock,
        )
    }

    /// Deletes the claim's other imports that were interrupted, whose room this one may need.
    pub fn discard_other_imports(&self, paths: &Paths) -> Result<()> {
        let Some(own) = DirectoryPath::parse(&self.name) else {
            return Ok(());
        };
        for entry in files::entries(&self.root)? {
            let name = entry
                .strip_suffix(INCOMPLETE)
                .filter(|it| it.starts_with(own.claim_uid));
            let other =
                name.and_then(|name| Directory::at(paths, &format!("{}/{name}", own.root)).ok());
            if let Some(other) = other.filter(|it| it.name != self.name)
                && other
                    .record()?
                    .is_some_and(|it| it.imported_bytes.is_some())
                && !locks::is_held(&other.incomplete())?
                && !exists(&other.path)?
            {
                other.delete()?;
            }
        }
        Ok(())
    }

    /// Makes it empty and writable for every user of a pod, unless it exists.
    pub fn make(&self, wanted: &VolumeDirectory) -> Result<()> {
        let Some(draft) = self.begin(wanted)? else {
            return Ok(());
        };
        files::set_mode(&draft.path(), 0o777)?;
        draft.folder.file.sync_all()?;
        // The root may be new.
        for parent in self.root.ancestors().skip(1).take(2) {
            File::open(parent)?.sync_all()?;
        }
        draft.publish()
    }

    pub fn mark(&self, wanted: &VolumeDirectory) -> Result<()> {
        let missing = || Problem::new(Code::VolumeMissing, "the directory does not exist").into();
        if !exists(&self.root)? {
            return Err(missing());
        }
        let _root = self.lock_root()?;
        let (true, Some(record)) = (self.is_whole()?, self.record()?) else {
            return Err(missing());
        };
        let record = Record {
            state: wanted.state().as_str_name().to_owned(),
            since_unix_ms: wanted.since_unix_ms,
            ..record
        };
        Ok(files::write_json(&self.record_path(), &record)?)
    }

    /// It writes no file, so it works on a full disk.
    pub fn delete(&self) -> Result<()> {
        if !exists(&self.root)? {
            return Ok(());
        }
        let root = self.lock_root()?;
        if self.is_whole()? {
            self.check_unused()?;
            files::rename(&self.path, &self.incomplete())?;
        }
        if !exists(&self.incomplete())? {
            return Ok(files::remove(&self.record_path())?);
        }
        let _lock = self.lock(&self.incomplete(), WORK_WAIT)?;
        drop(root);
        self.discard()
    }

    fn check_unused(&self) -> Result<()> {
        let state = self.record()?.unwrap_or_default().state();
        // A state that this release does not know may mean the same.
        if matches!(state, DirectoryState::InUse | DirectoryState::Unspecified) {
            return Err(in_use("it holds the data of a volume"));
        }
        let mounts = Mounts::read()?;
        let is_mounted =
            DirectoryPath::parse(&self.name).is_none_or(|it| mounts.use_directory(&it));
        match is_mounted {
            true => Err(in_use("it is mounted, probably for a pod")),
            false => Ok(()),
        }
    }

    /// The caller holds the lock of the incomplete directory.
    fn discard(&self) -> Result<()> {
        files::remove_tree(&self.incomplete())?;
        let _root = self.lock_root()?;
        // Another order may have begun since.
        if !exists(&self.incomplete())? && !exists(&self.path)? {
            files::remove(&self.record_path())?;
        }
        Ok(())
    }

    fn awaits_resumption(&self, record: &Record) -> bool {
        let written = self.record_path().metadata().and_then(|it| it.modified());
        let age = written.ok().and_then(|it| it.elapsed().ok());
        record.imported_bytes.is_some()
            && age.is_some_and(|it| it < RESUMABLE_FOR)
            && self.incomplete().exists()
    }

    /// `None` without a record, and while an order works on it or may continue to.
    fn view(&self) -> Result<Option<VolumeDirectory>> {
        // In this order, a rename in between is not taken for an interruption.
        let is_worked_on = locks::is_held(&self.incomplete())?;
        let is_whole = exists(&self.path)?;
        let Some(record) = self
            .record()?
            .filter(|it| is_whole || !(is_worked_on || self.awaits_resumption(it)))
        else {
            return Ok(None);
        };
        let state = match is_whole {
            true => record.state(),
            false => DirectoryState::Abandoned,
        };
        Ok(Some(VolumeDirectory {
            path: self.name.clone(),
            consistency: record.consistency().into(),
            claim: record.claim,
            claim_uid: record.claim_uid,
            state: state.into(),
            since_unix_ms: record.since_unix_ms,
            used_bytes: None,
        }))
    }
}

/// A directory that is being filled. Unless it is published or kept, it is removed when it is dropped.
pub struct Draft {
    pub folder: Folder,
    directory: Directory,
    record: Record,
    is_kept: bool,
    _lock: Lock,
}

impl Draft {
    pub fn path(&self) -> PathBuf {
        self.directory.incomplete()
    }

    pub fn record_copy(&mut self, copied: &Copied) -> Result<()> {
        self.record.consistency = Some(copied.consistency().as_str_name().to_owned());
        self.record.paused_ms = Some(copied.paused_ms);
        Ok(files::write_json(
            &self.directory.record_path(),
            &self.record,
        )?)
    }

    pub fn sync(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(&self.folder.file)?)
    }

    /// Lets a later import continue after so many bytes, which have been written.
    pub fn checkpoint(&self, bytes: u64) -> Result<()> {
        self.sync()?;
        let record = Record {
            imported_bytes: Some(bytes),
            ..self.record.clone()
        };
        Ok(files::write_json(&self.directory.record_path(), &record)?)
    }

    /// Leaves it for the import that continues at its checkpoint.
    pub fn keep(mut self) {
        self.is_kept = true;
    }

    /// Gives it its final name. Its content must be synced.
    pub fn publish(mut self) -> Result<()> {
        if self
            .directory
            .record()?
            .is_some_and(|it| it.imported_bytes.is_some())
        {
            self.record.imported_bytes = None;
            files::write_json(&self.directory.record_path(), &self.record)?;
        }
        let root = self.directory.lock_root()?;
        let renamed = files::rename(&self.path(), &self.directory.path);
        // Dropping the draft takes this lock again.
        drop(root);
        self.is_kept = renamed.is_ok();
        Ok(renamed?)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_kept
            && let Err(failure) = self.directory.discard()
        {
            tracing::warn!(?failure, "cannot remove an incomplete directory");
        }
    }
}

/// The directories in a root, sorted by path.
pub fn list(paths: &Paths, root: &str) -> Result<Vec<VolumeDirectory>> {
    let mut found = Vec::new();
    for entry in files::entries(&paths.at(root))? {
        let path = entry
            .strip_suffix(RECORD)
            .map(|name| format!("{root}/{name}"));
        if let Some(directory) = path.and_then(|path| Directory::at(paths, &path).ok()) {
            found.extend(directory.view()?);
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// Deletes the directories and records of a cluster that no longer runs here, whatever their state. Other entries of the root stay.
pub fn delete_all(paths: &Paths, root: &str, cluster_id: &str) -> std::result::Result<(), Problem> {
    let is_ours = |name: &str| {
        let name = name.trim_end_matches(RECORD).trim_end_matches(INCOMPLETE);
        let path = format!("{root}/{name}");
        DirectoryPath::parse(&path).is_some_and(|parsed| parsed.cluster_id() == cluster_id)
    };
    files::remove_entries(&paths.at(root), is_ours)?;
    files::remove_if_empty(&paths.at(root));
    Ok(())
}

fn exists(path: &Path) -> Result<bool> {
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn in_use(cause: &str) -> Failure {
    let problem = Problem::new(Code::VolumeInUse, "the directory is in use");
    problem.because(cause).next("quorate volume list").into()
}

fn foreign() -> Failure {
    Problem::new(
        Code::VolumeUnwritable,
        "quorate has not made this directory",
    )
    .because(format!(
        "it is not a directory with a valid {RECORD} file of the same name beside it"
    ))
    .next("put that file back, or move the directory elsewhere")
    .into()
}
