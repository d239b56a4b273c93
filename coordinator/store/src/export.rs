//! Logical exports: all records as lines of text, from which the database can be rebuilt.

use super::disk::{numbered, remove_files, sync_folder};
use super::record::{Records, Revision};
use super::wal::{self, Written};
use super::{StoreError, json_line, number};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// Several exports are kept, in case the newest is corrupt.
pub(crate) const KEPT: usize = 5;
const PREFIX: &str = "export-";
const UNFINISHED: &str = ".export-";
const SUFFIX: &str = ".jsonl";
/// The format version.
const FORMAT_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    form: u32,
    revision: Revision,
    records: usize,
    unix_ms: i64,
}

/// Writes an export durably, then deletes obsolete exports and WAL segments.
pub(crate) fn write(folder: &Path, records: &Records) -> Result<(), StoreError> {
    let fail = |error: std::io::Error| StoreError::io("write an export in", folder, &error);
    let encode = |error: serde_json::Error| StoreError::encode(PREFIX, error);
    let temporary = tempfile::NamedTempFile::with_prefix_in(UNFINISHED, folder).map_err(fail)?;
    let mut out = BufWriter::new(temporary.as_file());
    let header = Header {
        form: FORMAT_VERSION,
        revision: records.revision,
        records: records.map.len(),
        unix_ms: quorate_system::clock::unix_ms(),
    };
    let text = json_line::encode(&header).map_err(encode)?;
    out.write_all(text.as_bytes()).map_err(fail)?;
    for (key, record) in &records.map {
        let text = json_line::of(|out| Written::write(out, key, Some(record)));
        text.and_then(|text| out.write_all(&text)).map_err(fail)?;
    }
    out.flush().map_err(fail)?;
    drop(out);
    temporary.as_file().sync_all().map_err(fail)?;
    let name = format!("{PREFIX}{}{SUFFIX}", number(records.revision.0));
    temporary
        .persist(folder.join(name))
        .map_err(|error| fail(error.error))?;
    sync_folder(folder)?;
    prune(folder)
}

/// Deletes the partial exports that a crash has left.
pub(crate) fn remove_unfinished(folder: &Path) -> Result<(), StoreError> {
    remove_files(folder, |name| name.starts_with(UNFINISHED))
}

/// Reads the newest intact export.
pub(crate) fn newest(folder: &Path) -> Result<Option<Records>, StoreError> {
    for (_, path) in list(folder)?.into_iter().rev() {
        if let Some(records) = read(&path)? {
            return Ok(Some(records));
        }
        tracing::error!(path = %path.display(), "an export is damaged, trying an older one");
    }
    Ok(None)
}

pub(crate) fn list(folder: &Path) -> Result<Vec<(Revision, PathBuf)>, StoreError> {
    numbered(folder, PREFIX, SUFFIX)
}

/// Returns `None` if the export is corrupt.
fn read(path: &Path) -> Result<Option<Records>, StoreError> {
    let fail = |error: std::io::Error| StoreError::io("read", path, &error);
    let mut reader = BufReader::new(File::open(path).map_err(fail)?);
    let mut next = || -> Result<String, StoreError> {
        let mut text = String::new();
        match reader.read_line(&mut text) {
            Ok(_) => Ok(text),
            // Treat invalid UTF-8 as an empty line, which fails to decode.
            Err(error) if error.kind() == ErrorKind::InvalidData => Ok(String::new()),
            Err(error) => Err(fail(error)),
        }
    };
    let header = json_line::decode::<Header>(&next()?);
    let Some(header) = header.filter(|header| header.form == FORMAT_VERSION) else {
        return Ok(None);
    };
    let mut records = Records {
        revision: header.revision,
        ..Records::default()
    };
    for _ in 0..header.records {
        let Some(written) = json_line::decode::<Written>(&next()?) else {
            return Ok(None);
        };
        written.apply(&mut records);
    }
    let whole = next()?.is_empty() && records.map.len() == header.records;
    Ok(whole.then_some(records))
}

/// Keeps the newest exports, and the WAL segments that continue from the oldest of them.
fn prune(folder: &Path) -> Result<(), StoreError> {
    let exports = list(folder)?;
    let (old, kept) = exports.split_at(exports.len().saturating_sub(KEPT));
    let Some((oldest, _)) = kept.first() else {
        return Ok(());
    };
    let segments = wal::list(folder)?;
    // A segment ends where the next one starts.
    let done = segments.windows(2).filter(|pair| pair[1].0 <= *oldest);
    let done = done.map(|pair| &pair[0].1);
    for path in old.iter().map(|(_, path)| path).chain(done) {
        fs::remove_file(path).map_err(|error| StoreError::io("remove", path, &error))?;
    }
    Ok(())
}
