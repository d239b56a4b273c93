//! Writes files durably: write a temporary file, fsync it, rename it, and fsync the directory.

#[cfg(test)]
pub mod testing;
mod tree;

pub use tree::{entries, is_relocated, remove_entries, remove_if_empty, remove_tree};

#[cfg(test)]
use super::fault_injection;
use crate::context::Context;
use nix::fcntl::{Flock, FlockArg};
use quorate_proto::v1::{Code, Problem};
use ring::digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, DirEntry, File, Metadata};
use std::io::{BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The name prefix of files that are still being written.
pub const TEMP_PREFIX: &str = ".quorate-";

pub fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, Problem> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_problem("read", path, &error)),
    }
}

pub fn read(path: &Path) -> Result<Vec<u8>, Problem> {
    fs::read(path).map_err(|error| io_problem("read", path, &error))
}

pub fn read_text(path: &Path) -> Result<String, Problem> {
    fs::read_to_string(path).map_err(|error| io_problem("read", path, &error))
}

/// A file that cannot be read counts as empty.
pub fn text_or_empty(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The text of a file, if it exists. It is erased from memory when it is dropped.
pub fn read_secret(path: &Path) -> Result<Option<Zeroizing<String>>, Problem> {
    let bytes = read_optional(path)?.map(Zeroizing::new);
    Ok(bytes.map(|bytes| Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned())))
}

/// Turns an error into the problem that `task` cannot be done with `path`.
pub fn cannot(task: &str, path: &Path) -> impl Fn(std::io::Error) -> Problem + Copy {
    move |error| {
        Problem::new(Code::File, format!("cannot {task}: {error}")).at(path.display().to_string())
    }
}

/// Reads at most `limit` bytes from the offset `start` on.
pub fn read_at(path: &Path, start: u64, limit: u64) -> std::io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The entries of a directory, in no order. Unlike [`entries`], this skips what it cannot read.
pub fn readable_entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

/// Replaces the file atomically. Creates missing directories with mode 0755, or 0700 for a private file.
pub fn write_atomic(path: &Path, content: &[u8], mode: u32) -> Result<(), Problem> {
    #[cfg(test)]
    fault_injection::effect(format!("write {}", path.display()))?;
    let folder = path.parent().unwrap_or(Path::new("/"));
    make_folder(folder, if mode & 0o077 == 0 { 0o700 } else { 0o755 })?;
    replace(path, content, mode, None)
}

/// Like [`write_atomic`], but copies the mode and owner of an existing file, often the one being replaced.
pub fn write_like(path: &Path, like: &Path, content: &[u8]) -> Result<(), Problem> {
    #[cfg(test)]
    fault_injection::effect(format!("write {}", path.display()))?;
    let meta = fs::metadata(like).map_err(|error| io_problem("stat", like, &error))?;
    replace(path, content, meta.mode() & 0o7777, Some(&meta))
}

/// Writes a private temporary file, gives it its owner and mode, and renames it to `path`.
fn replace(
    path: &Path,
    content: &[u8],
    mode: u32,
    owner: Option<&Metadata>,
) -> Result<(), Problem> {
    let folder = path.parent().unwrap_or(Path::new("/"));
    let fail = |error: std::io::Error| io_problem("write", path, &error);
    let mut file = tempfile::Builder::new()
        .prefix(TEMP_PREFIX)
        .permissions(fs::Permissions::from_mode(0o600))
        .tempfile_in(folder)
        .map_err(fail)?;
    file.write_all(content).map_err(fail)?;
    // Set the owner first, because the mode may grant access to the group.
    if let Some(owner) = owner {
        fchown(file.as_file(), Some(owner.uid()), Some(owner.gid())).map_err(fail)?;
    }
    // The umask applies to the builder's mode, so the requested mode is set explicitly.
    file.as_file()
        .set_permissions(fs::Permissions::from_mode(mode))
        .map_err(fail)?;
    file.as_file().sync_all().map_err(fail)?;
    file.persist(path).map_err(|error| fail(error.error))?;
    sync_folder(folder)
}

/// The path with `suffix` appended to its last component.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// The SHA-256 digest of everything in `reader`, in hexadecimal.
pub fn sha256(reader: impl Read) -> std::io::Result<String> {
    let (hash, _) = begin_sha256(reader)?;
    Ok(hex::encode(hash.finish()))
}

/// Hashes everything in `reader`, and returns the hash, which can take more, and the number of bytes. Unlike the sha2 crate, ring has
/// vector code for processors without SHA instructions, which many hypervisors present.
pub fn begin_sha256(reader: impl Read) -> std::io::Result<(digest::Context, u64)> {
    let mut reader = BufReader::with_capacity(256 * 1024, reader);
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut size = 0;
    loop {
        let block = match reader.fill_buf() {
            Ok([]) => return Ok((hash, size)),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            block => block?,
        };
        hash.update(block);
        let length = block.len();
        reader.consume(length);
        size += length as u64;
    }
}

/// [`write_like`], unless `like` is a symbolic link: then `path` becomes a link to the same target. Both must be in one directory.
pub fn write_or_link_like(path: &Path, like: &Path, content: &[u8]) -> Result<(), Problem> {
    let Ok(target) = fs::read_link(like) else {
        return write_like(path, like, content);
    };
    let fresh = path.with_file_name(format!("{TEMP_PREFIX}link"));
    remove(&fresh)?;
    symlink(target, &fresh).map_err(|error| io_problem("link", path, &error))?;
    rename(&fresh, path)
}

/// Moves a file or a directory durably. A file that moves to another mount is copied and then removed.
pub fn rename(from: &Path, to: &Path) -> Result<(), Problem> {
    #[cfg(test)]
    fault_injection::effect(format!("rename {}", from.display()))?;
    match fs::rename(from, to) {
        Ok(()) => sync_folder(to.parent().unwrap_or(Path::new("/"))),
        Err(error) if error.kind() == ErrorKind::CrossesDevices && from.is_file() => {
            write_like(to, from, &read(from)?)?;
            remove(from)
        }
        Err(error) => Err(io_problem("rename", from, &error)),
    }
}

/// Writes only if the content or the mode differs. Returns whether it wrote.
pub fn write_if_changed(path: &Path, content: &[u8], mode: u32) -> Result<bool, Problem> {
    let same_mode = fs::metadata(path).is_ok_and(|meta| meta.mode() & 0o7777 == mode);
    if same_mode && read_optional(path)?.as_deref() == Some(content) {
        return Ok(false);
    }
    write_atomic(path, content, mode)?;
    Ok(true)
}

pub fn set_mode(path: &Path, mode: u32) -> Result<(), Problem> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode))
        .map_err(|error| io_problem("set the mode of", path, &error))
}

/// Replaces the file atomically, so a running kubelet keeps the binary that it started from.
pub fn install_binary(from: &Path, to: &Path) -> Result<Metadata, Problem> {
    let folder = to.parent().unwrap_or(Path::new("/"));
    make_folder(folder, 0o755)?;
    let write = || -> std::io::Result<Metadata> {
        let mut source = File::open(from)?;
        let mut file = tempfile::Builder::new()
            .prefix(TEMP_PREFIX)
            .tempfile_in(folder)?;
        std::io::copy(&mut source, &mut file)?;
        file.as_file()
            .set_permissions(fs::Permissions::from_mode(0o755))?;
        file.as_file().sync_all()?;
        let file = file.persist(to).map_err(|error| error.error)?;
        File::open(folder)?.sync_all()?;
        file.metadata()
    };
    write().map_err(cannot("install the binary", to))
}

/// Creates the folder and its parents; an existing one keeps its mode.
pub fn make_folder(folder: &Path, mode: u32) -> Result<(), Problem> {
    if folder.is_dir() {
        return Ok(());
    }
    if let Some(parent) = folder.parent() {
        make_folder(parent, 0o755)?;
    }
    match fs::create_dir(folder) {
        Ok(()) => set_mode(folder, mode),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(io_problem("create", folder, &error)),
    }
}

pub fn remove(path: &Path) -> Result<(), Problem> {
    #[cfg(test)]
    fault_injection::removal(path)?;
    match fs::remove_file(path) {
        Ok(()) => sync_folder(path.parent().unwrap_or(Path::new("/"))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io_problem("remove", path, &error)),
    }
}

/// Copies a directory recursively and durably, with owners and modes. The target must not exist.
pub fn copy_tree(from: &Path, to: &Path) -> Result<(), Problem> {
    let meta = fs::metadata(from).map_err(|error| io_problem("stat", from, &error))?;
    fs::create_dir(to).map_err(|error| io_problem("create", to, &error))?;
    for entry in fs::read_dir(from).map_err(|error| io_problem("read", from, &error))? {
        let entry = entry.map_err(|error| io_problem("read", from, &error))?;
        let source = entry.path();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_tree(&source, &target)?;
            continue;
        }
        fs::copy(&source, &target).map_err(|error| io_problem("copy", &source, &error))?;
        let file = File::open(&target).map_err(|error| io_problem("read", &target, &error))?;
        copy_owner(&file, &source)?;
        file.sync_all()
            .map_err(|error| io_problem("sync", &target, &error))?;
    }
    let folder = File::open(to).map_err(|error| io_problem("read", to, &error))?;
    copy_owner(&folder, from)?;
    folder
        .set_permissions(fs::Permissions::from_mode(meta.mode() & 0o7777))
        .map_err(|error| io_problem("set the mode of", to, &error))?;
    sync_folder(to)
}

/// Syncs a file or directory tree that another program wrote. The kernel may take 30 s to do so, and a power failure in that time would
/// leave empty files.
pub fn flush(path: &Path) -> Result<(), Problem> {
    // The directory itself may be a link to another disk.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    for part in walk(&path)? {
        match File::open(&part).and_then(|it| it.sync_all()) {
            Ok(()) => {}
            // The file was temporary.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(io_problem("sync", &part, &error)),
        }
    }
    Ok(())
}

/// The files and directories in a tree, including its root. Symbolic links are skipped; they are synced with their directory.
fn walk(path: &Path) -> Result<Vec<PathBuf>, Problem> {
    let kind = match fs::symlink_metadata(path) {
        Ok(meta) => meta.file_type(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io_problem("stat", path, &error)),
    };
    let mut parts = Vec::new();
    if kind.is_dir() {
        for entry in fs::read_dir(path).map_err(|error| io_problem("read", path, &error))? {
            let entry = entry.map_err(|error| io_problem("read", path, &error))?;
            parts.extend(walk(&entry.path())?);
        }
    }
    if kind.is_dir() || kind.is_file() {
        parts.push(path.to_owned());
    }
    Ok(parts)
}

/// Locks a file against all processes until the value is dropped. Hold it only for a few file operations: waiting has no timeout.
pub fn lock(location: &Path) -> Result<Flock<File>, Problem> {
    make_folder(location.parent().unwrap_or(Path::new("/")), 0o700)?;
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(location)
        .map_err(|error| io_problem("open", location, &error))?;
    Flock::lock(file, FlockArg::LockExclusive)
        .map_err(|(_, errno)| io_problem("lock", location, &errno.into()))
}

fn copy_owner(file: &File, like: &Path) -> Result<(), Problem> {
    let meta = fs::metadata(like).map_err(|error| io_problem("stat", like, &error))?;
    fchown(file, Some(meta.uid()), Some(meta.gid()))
        .map_err(|error| io_problem("set the owner of", like, &error))
}

fn sync_folder(folder: &Path) -> Result<(), Problem> {
    File::open(folder)
        .and_then(|handle| handle.sync_all())
        .map_err(|error| io_problem("sync", folder, &error))
}

fn io_problem(verb: &str, path: &Path, error: &std::io::Error) -> Problem {
    let problem = Problem::new(Code::File, format!("cannot {verb} a file: {error}"))
        .at(path.display().to_string());
    if error.kind() == ErrorKind::StorageFull {
        return problem
            .because("the disk is full")
            .next("free some disk space");
    }
    if error.kind() == ErrorKind::ReadOnlyFilesystem {
        return problem.because("the file system is read-only");
    }
    problem
}

/// The nearest existing directory, which is on the file system where `path` would be created.
pub fn nearest_existing(path: PathBuf) -> PathBuf {
    path.ancestors()
        .find(|folder| folder.is_dir())
        .map_or_else(|| PathBuf::from("/"), Path::to_path_buf)
}

/// Returns whether the file changed.
pub fn write_config(context: &Context, path: &str, text: &str) -> Result<bool, Problem> {
    let wrote = write_if_changed(&context.paths.at(path), text.as_bytes(), 0o644)?;
    if wrote {
        context.say(format!("wrote {path}"));
    }
    Ok(wrote)
}

/// Reads one of the agent's own records. `None` if it does not exist. `invalid` describes the parser's error.
pub fn read_json<T: DeserializeOwned>(
    path: &Path,
    invalid: impl FnOnce(serde_json::Error) -> Problem,
) -> Result<Option<T>, Problem> {
    let bytes = read_optional(path)?.map(Zeroizing::new);
    let parsed = bytes.map(|bytes| serde_json::from_slice(&bytes));
    parsed
        .transpose()
        .map_err(|error| invalid(error).at(path.display().to_string()))
}

/// Like [`read_json`], for a record that counts as missing if it is damaged.
pub fn read_valid_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Problem> {
    let bytes = read_optional(path)?.map(Zeroizing::new);
    Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

/// Writes one of the agent's own records, readable by its owner only.
pub fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Problem> {
    let bytes =
        serde_json::to_vec(value).map_err(|error| io_problem("write", path, &error.into()))?;
    write_atomic(path, &bytes, 0o600)
}

#[cfg(test)]
mod tests;
