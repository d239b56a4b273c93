//! The write-ahead log. Each group commit is one line, which is on disk before it is acknowledged. The database follows shortly after, and
//! catches up from the WAL after a crash. An export plus the segments after it can rebuild the whole database.
//!
//! A segment is a file "tail-REVISION". It continues from that revision and ends where the next segment starts.

use super::disk::{numbered, sync_folder};
use super::json_line;
use super::record::{Record, Records, Revision, Writes};
use super::{StoreError, number};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const PREFIX: &str = "tail-";
/// Zeros preallocated for a few hundred commits. A sync that must record a new file length takes twice as long.
const PREALLOCATED_BYTES: usize = 256 * 1024;

pub(crate) struct Segment {
    path: PathBuf,
    file: File,
    last: Revision,
    /// The file length, including the preallocated zeros.
    length: u64,
    pub commits: u64,
    pub bytes: u64,
}

#[derive(Deserialize)]
struct Group {
    from: Revision,
    to: Revision,
    writes: Vec<Written>,
}

/// A record, or a deletion if the revision is 0.
#[derive(Deserialize)]
pub(crate) struct Written {
    key: String,
    revision: Revision,
    value: Box<RawValue>,
}

/// The content of the WAL after some revision.
pub(crate) struct Replay {
    pub writes: Writes,
    /// The revision that the writes lead to.
    pub reached: Revision,
    /// The newest revision known to be committed. It is higher than `reached` if a line in between is corrupt.
    pub committed: Revision,
}

impl Segment {
    /// Starts a segment that continues from the given revision.
    pub fn start(folder: &Path, revision: Revision) -> Result<Self, StoreError> {
        let path = folder.join(format!("{PREFIX}{}", number(revision.0)));
        let file = OpenOptions::new()
            .create(true)
            .write(true)
            // An existing file with this name has no acknowledged commits.
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .and_then(|file| file.sync_all().map(|()| file))
            .map_err(|error| StoreError::io("open", &path, &error))?;
        sync_folder(folder)?;
        Ok(Segment {
            path,
            file,
            last: revision,
            length: 0,
            commits: 0,
            bytes: 0,
        })
    }

    /// Returns once the group is on disk. After an error a new segment must be started.
    pub fn append(&mut self, writes: &Writes, revision: Revision) -> Result<(), StoreError> {
        let fail = |error: std::io::Error| StoreError::io("write", &self.path, &error);
        let group = |out: &mut Vec<u8>| Group::write(out, self.last, revision, writes);
        let mut text = json_line::of(group).map_err(fail)?;
        let end = self.bytes + text.len() as u64;
        if end > self.length {
            text.resize(text.len() + PREALLOCATED_BYTES, 0);
            self.length = end + PREALLOCATED_BYTES as u64;
        }
        self.file.write_all_at(&text, self.bytes).map_err(fail)?;
        self.file.sync_data().map_err(fail)?;
        self.commits += revision.0 - self.last.0;
        self.bytes = end;
        self.last = revision;
        Ok(())
    }
}

impl Group {
    fn write(
        out: &mut Vec<u8>,
        from: Revision,
        to: Revision,
        writes: &Writes,
    ) -> std::io::Result<()> {
        write!(out, r#"{{"from":{},"to":{},"writes":["#, from.0, to.0)?;
        for (at, (key, record)) in writes.iter().enumerate() {
            out.extend((at > 0).then_some(b','));
            Written::write(out, key, record.as_deref())?;
        }
        out.write_all(b"]}")
    }
}

impl Written {
    /// Bypasses serde, which would parse the value although it is already JSON.
    pub fn write(out: &mut Vec<u8>, key: &str, record: Option<&Record>) -> std::io::Result<()> {
        out.write_all(br#"{"key":"#)?;
        serde_json::to_writer(&mut *out, key)?;
        let revision = record.map(|it| it.revision).unwrap_or_default();
        write!(out, r#","revision":{},"value":"#, revision.0)?;
        out.write_all(record.map_or(b"null", |it| &it.value))?;
        out.write_all(b"}")
    }

    pub fn apply(self, records: &mut Records) {
        let (key, record) = self.into_parts();
        records.apply(key, record);
    }

    fn into_parts(self) -> (Arc<str>, Option<Arc<Record>>) {
        let record = (self.revision != Revision::default()).then(|| Record {
            revision: self.revision,
            value: self.value.get().as_bytes().to_vec(),
        });
        (self.key.into(), record.map(Arc::new))
    }
}

/// Lists the segments with their start revisions, oldest first.
pub(crate) fn list(folder: &Path) -> Result<Vec<(Revision, PathBuf)>, StoreError> {
    numbered(folder, PREFIX, "")
}

/// Reads the writes that continue from a revision without a gap.
pub(crate) fn after(folder: &Path, revision: Revision) -> Result<Replay, StoreError> {
    let mut replay = Replay {
        writes: Writes::new(),
        reached: revision,
        committed: revision,
    };
    let segments = list(folder)?;
    for (at, (start, path)) in segments.iter().enumerate() {
        let end = segments
            .get(at + 1)
            .map_or(Revision(u64::MAX), |next| next.0);
        replay.committed = replay.committed.max(*start);
        if end <= revision {
            continue;
        }
        read(path, |group| {
            // This write failed, and the next segment reused its revisions.
            if group.from >= end {
                return;
            }
            replay.committed = replay.committed.max(group.to);
            if group.from == replay.reached {
                let writes = group.writes.into_iter();
                replay.writes.extend(writes.map(Written::into_parts));
                replay.reached = group.to;
            }
        })?;
    }
    Ok(replay)
}

/// Reads all intact lines. A crash can tear only the last line, so an intact line after a torn one indicates corruption. Corruption of the
/// last line looks like a crash; the database covers that case from a second later on.
fn read(path: &Path, mut each: impl FnMut(Group)) -> Result<(), StoreError> {
    let fail = |error: std::io::Error| StoreError::io("read", path, &error);
    let mut reader = BufReader::new(File::open(path).map_err(fail)?);
    // A killed process may not have synced its last write, which is relied on from now on.
    reader.get_ref().sync_all().map_err(fail)?;
    let mut text = Vec::new();
    while reader.read_until(b'\n', &mut text).map_err(fail)? > 0 {
        if let Some(group) = str::from_utf8(&text).ok().and_then(json_line::decode) {
            each(group);
        }
        text.clear();
    }
    Ok(())
}
