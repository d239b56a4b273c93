//! The files at a location, as the history of restore points uses them. The simulation has them in memory.

use super::layout;
use super::storage::{Fill, Object, Storage};
use quorate_proto::v1::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Read;
use std::ops::Range;

/// The entry of a point with the most claims is smaller.
const MAX_JSON_BYTES: u64 = 16 * 1024 * 1024;

/// Every call blocks. [`Storage`] describes them.
pub trait Files: Sync {
    fn url(&self, name: &str) -> String;
    fn list(&self, folder: &str) -> Result<Vec<String>, Problem>;
    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem>;
    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem>;
    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem>;
    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem>;
    fn delete(&self, name: &str) -> Result<(), Problem>;
}

impl Files for Storage {
    fn url(&self, name: &str) -> String {
        Storage::url(self, name)
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        Storage::list(self, folder)
    }

    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem> {
        Storage::objects(self, folder)
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
        Storage::read_range(self, name, range)
    }

    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
        let mut content = Vec::new();
        let mut file = self.read(name)?.take(MAX_JSON_BYTES);
        let read = file.read_to_end(&mut content);
        read.map_err(|error| self.failed("read", name, error))?;
        Ok(content)
    }

    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        Storage::write(self, name, fill)
    }

    fn delete(&self, name: &str) -> Result<(), Problem> {
        Storage::delete(self, name)
    }
}

/// What has become of a file that was listed.
pub(super) enum Json<T> {
    Read(T),
    /// It is damaged, or from a later release.
    Unreadable,
    /// Its site has deleted it meanwhile.
    Gone,
}

pub(super) fn read_json<T: DeserializeOwned>(
    files: &dyn Files,
    folder: &str,
    file: &str,
) -> Result<Json<T>, Problem> {
    match files.read_small(&format!("{folder}{file}")) {
        Ok(text) => Ok(serde_json::from_slice(&text).map_or(Json::Unreadable, Json::Read)),
        Err(problem) if files.list(folder)?.iter().any(|it| it == file) => Err(problem),
        Err(_) => Ok(Json::Gone),
    }
}

/// Reads those of a folder's files that are named as entries are, and adds the URLs of the invalid ones to `unreadable`.
pub(super) fn entries<T: DeserializeOwned>(
    files: &dyn Files,
    folder: &str,
    unreadable: &mut Vec<String>,
    is_valid: impl Fn(&T, &str) -> bool,
) -> Result<Vec<T>, Problem> {
    let mut names = files.list(folder)?;
    names.retain(|name| layout::is_entry(name));
    names.sort();
    let mut entries = Vec::new();
    for file in names {
        let name = format!("{folder}{file}");
        match read_json(files, folder, &file)? {
            Json::Read(entry) if is_valid(&entry, &name) => entries.push(entry),
            Json::Read(_) | Json::Unreadable => unreadable.push(files.url(&name)),
            Json::Gone => {}
        }
    }
    Ok(entries)
}

pub(super) fn write_json(
    files: &dyn Files,
    name: &str,
    value: &impl Serialize,
) -> Result<(), Problem> {
    files.write(name, &mut |to| Ok(serde_json::to_writer_pretty(to, value)?))
}
