//! The write-ahead log: what was committed, one line for each group, on disk before it is acknowledged. The database follows a moment
//! later, and takes from here what it lacks after a crash. With the export before them, the tails rebuild it in full.
//!
//! A tail is named after the revision that it leads on from, and ends where the next one starts.

use super::disk::sync_folder;
use super::line;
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
/// Zeros that are written ahead, room for some hundred commits. A sync that has to record a file's new length takes twice as long.
const AHEAD: usize = 256 * 1024;

pub(crate) struct Tail {
    path: PathBuf,
    file: File,
    last: Revision,
    /// Of the file, with its zeros.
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

/// A record, or the key of a removed one, which has no revision.
#[derive(Deserialize)]
pub(crate) struct Written {
    key: String,
    revision: Revision,
    value: Box<RawValue>,
}

/// What the tails hold after some revision.
pub(crate) struct Sequel {
    pub writes: Writes,
    /// Where these lead.
    pub reached: Revision,
    /// The newest that is known to have been committed: beyond `reached` if something in between is damaged.
    pub promised: Revision,
}

impl Tail {
    /// A new file for what follows the given revision.
    pub fn start(folder: &Path, revision: Revision) -> Result<Self, StoreError> {
        let path = folder.join(format!("{PREFIX}{}", number(revision.0)));
        let file = OpenOptions::new()
            .create(true)
            .write(true)
            // A file of that name holds nothing that was acknowledged.
            .truncate(true)
            .mode(0o600)
            .open(&path)
            .and_then(|file| file.sync_all().map(|()| file))
            .map_err(|error| StoreError::io("open", &path, &error))?;
        sync_folder(folder)?;
        Ok(Tail {
            path,
            file,
            last: revision,
            length: 0,
            commits: 0,
            bytes: 0,
        })
    }

    /// Returns once the group is on the disk. After an error another tail has to be started.
    pub fn append(&mut self, writes: &Writes, revision: Revision) -> Result<(), StoreError> {
        let fail = |error: std::io::Error| StoreError::io("write", &self.path, &error);
        let group = |out: &mut Vec<u8>| Group::write(out, self.last, revision, writes);
        let mut text = line::of(group).map_err(fail)?;
        let end = self.bytes + text.len() as u64;
        if end > self.length {
            text.resize(text.len() + AHEAD, 0);
            self.length = end + AHEAD as u64;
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
    /// Not by serde, which would parse the value only to find that it is JSON already.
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

/// All tails with the revision that each starts from, oldest first.
pub(crate) fn list(folder: &Path) -> Result<Vec<(Revision, PathBuf)>, StoreError> {
    super::export::numbered(folder, PREFIX, "")
}

/// What leads on from a revision without a gap.
pub(crate) fn after(folder: &Path, revision: Revision) -> Result<Sequel, StoreError> {
    let mut sequel = Sequel {
        writes: Writes::new(),
        reached: revision,
        promised: revision,
    };
    let tails = list(folder)?;
    for (at, (start, path)) in tails.iter().enumerate() {
        let end = tails.get(at + 1).map_or(Revision(u64::MAX), |next| next.0);
        sequel.promised = sequel.promised.max(*start);
        if end <= revision {
            continue;
        }
        read(path, |group| {
            // Its write failed, and its revisions were given out again.
            if group.from >= end {
                return;
            }
            sequel.promised = sequel.promised.max(group.to);
            if group.from == sequel.reached {
                let writes = group.writes.into_iter();
                sequel.writes.extend(writes.map(Written::into_parts));
                sequel.reached = group.to;
            }
        })?;
    }
    Ok(sequel)
}

/// All lines that are whole. A crash tears the last one only, so one that follows a torn line tells of damage. Damage at the
/// very end looks like a crash: against that there is the database, from a second later on.
fn read(path: &Path, mut each: impl FnMut(Group)) -> Result<(), StoreError> {
    let fail = |error: std::io::Error| StoreError::io("read", path, &error);
    let mut reader = BufReader::new(File::open(path).map_err(fail)?);
    // What a killed process wrote last is relied on from here.
    reader.get_ref().sync_all().map_err(fail)?;
    let mut text = Vec::new();
    while reader.read_until(b'\n', &mut text).map_err(fail)? > 0 {
        if let Some(group) = str::from_utf8(&text).ok().and_then(line::decode) {
            each(group);
        }
        text.clear();
    }
    Ok(())
}
