//! The record of the cluster file's `files` that the agent has written, and copies of those that only this node may still have.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The files that quorate has written, each with the number of the backup of the file that it replaced.
pub type Written = BTreeMap<String, Option<u64>>;

pub fn load(paths: &Paths) -> Result<Written, Problem> {
    // Without the record, every file counts as the administrator's, and so gets a backup.
    Ok(files::read_valid_json(&paths.written_files())?.unwrap_or_default())
}

/// The copies have their original paths below this directory.
pub fn copies(paths: &Paths) -> PathBuf {
    paths.state().join("earlier-files")
}

/// Copies the file, unless an earlier version of it is kept. Returns the path of a new copy.
pub fn keep_copy(paths: &Paths, path: &str) -> Result<Option<PathBuf>, Problem> {
    let copy = copies(paths).join(path.trim_start_matches('/'));
    match files::read_optional(&paths.at(path))? {
        Some(content) if !copy.exists() => {
            files::write_atomic(&copy, &content, 0o600).map(|()| Some(copy))
        }
        Some(_) | None => Ok(None),
    }
}
