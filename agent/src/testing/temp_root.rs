//! A temporary root directory for tests. It is deleted when the returned `TempDir` is dropped.

use super::context::{FakeArtifacts, RecordedProgress, context_under};
use crate::context::Context;
use crate::host::files;
use crate::paths::Paths;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tempfile::TempDir;

pub fn temp_paths() -> (TempDir, Paths) {
    let root = tempfile::tempdir().unwrap();
    let paths = Paths::under(root.path());
    (root, paths)
}

/// The context of an order without artifacts.
pub fn temp_context() -> (TempDir, Context) {
    let (root, context, _) = recorded_context();
    (root, context)
}

/// The same, with what the order says.
pub fn recorded_context() -> (TempDir, Context, RecordedProgress) {
    let (root, paths) = temp_paths();
    let (context, said) = context_under(paths, FakeArtifacts::of(&[]));
    (root, context, said)
}

/// Writes a file with mode 0600 at `path` under the root.
pub fn write_private(paths: &Paths, path: &str, text: &str) {
    files::write_atomic(&paths.at(path), text.as_bytes(), 0o600).unwrap();
}

/// The permission bits of a file.
pub fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o7777
}
