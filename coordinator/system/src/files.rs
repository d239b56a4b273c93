//! File helpers, including atomic and durable writes.

use nix::fcntl::{Flock, FlockArg};
use nix::unistd::{Uid, User};
use quorate_proto::v1::{Code, Problem};
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;

/// Replaces the file atomically: temporary file, fsync, rename, fsync of the directory. The directory must exist.
pub fn write_atomic(path: &Path, content: &[u8], mode: u32) -> Result<(), Problem> {
    let fail = |error: std::io::Error| problem("write", path, &error);
    let folder = path.parent().unwrap_or(Path::new("/"));
    let mut file = tempfile::Builder::new()
        .prefix(".quorate-")
        .tempfile_in(folder)
        .map_err(fail)?;
    // The temporary file has mode 0600 until just before the rename.
    file.write_all(content).map_err(fail)?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))
        .map_err(fail)?;
    file.as_file().sync_all().map_err(fail)?;
    file.persist(path).map_err(|error| fail(error.error))?;
    File::open(folder)
        .and_then(|handle| handle.sync_all())
        .map_err(fail)
}

pub fn read_text(path: &Path) -> Result<String, Problem> {
    fs::read_to_string(path).map_err(|error| problem("read", path, &error))
}

/// A running coordinator holds a shared lock on its state directory. `None` if the lock cannot be had.
pub fn lock(folder: &Path, mode: FlockArg) -> Option<Flock<File>> {
    Flock::lock(File::open(folder).ok()?, mode).ok()
}

/// Durably removes a file, if it exists.
pub fn remove(path: &Path) -> Result<(), Problem> {
    let removed = fs::remove_file(path)
        .and_then(|()| File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all());
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(problem("remove", path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Also creates the parents. An existing directory keeps its mode.
pub fn make_folder(path: &Path, mode: u32) -> Result<(), Problem> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(mode)
        .create(path)
        .map_err(|error| problem("create", path, &error))
}

pub fn problem(verb: &str, path: &Path, error: &std::io::Error) -> Problem {
    let code = match error.kind() == ErrorKind::StorageFull {
        true => Code::ExhaustedDisk,
        false => Code::File,
    };
    let cause = match error.kind() == ErrorKind::PermissionDenied {
        true => obstacle(path).unwrap_or_default(),
        false => String::new(),
    };
    Problem::new(code, format!("cannot {verb} a file: {error}"))
        .at(path.display().to_string())
        .because(cause)
}

/// Describes the last part of the path that this process can see, because its permissions are those that deny access.
fn obstacle(path: &Path) -> Option<String> {
    let (part, found) = path
        .ancestors()
        .find_map(|part| Some((part, part.metadata().ok()?)))?;
    Some(format!(
        "{} has mode {:04o} and belongs to {}, and this program runs as {}",
        part.display(),
        found.mode() & 0o7777,
        user_name(Uid::from_raw(found.uid())),
        user_name(Uid::effective()),
    ))
}

fn user_name(id: Uid) -> String {
    let user = User::from_uid(id).ok().flatten();
    user.map_or_else(|| format!("user {id}"), |user| user.name)
}

/// Empty if the host name cannot be read.
pub fn hostname() -> String {
    nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok())
        .unwrap_or_default()
}

/// The header of a regular file that root owns.
pub fn tar_header(size: u64, mode: u32, modified_unix: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(mode);
    header.set_mtime(modified_unix);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// The space that unprivileged users can still use on the file system of `path`.
pub fn free_bytes(path: &Path) -> std::io::Result<u64> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    Ok(stat.blocks_available().saturating_mul(stat.fragment_size()))
}

#[cfg(feature = "testing")]
#[allow(clippy::unwrap_used)]
pub mod testing {
    use std::path::{Path, PathBuf};

    /// Every file and directory below `folder`, each directory before its content.
    pub fn tree(folder: &Path) -> Vec<PathBuf> {
        let mut found = Vec::new();
        for entry in folder.read_dir().unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                found.extend(tree(&path));
            }
            found.push(path);
        }
        found.sort();
        found
    }
}
