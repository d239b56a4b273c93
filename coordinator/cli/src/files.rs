//! Reads and writes the user's local files.

use quorate_proto::v1::{Code, Problem};
use quorate_system::files::problem;
use quorate_text::input;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

pub const PRIVATE_FOLDER: u32 = 0o700;
const NOT_TEXT: &str = "not valid UTF-8";

/// Reads a regular file of at most `limit` bytes, in UTF-8 or UTF-16, without its byte order mark.
pub fn read_text(path: &Path, limit: u64) -> Result<String, Problem> {
    decode(read(path, limit)?, limit).map_err(|problem| problem.at(path.display().to_string()))
}

/// Reads a file that nodes get byte for byte, and that must therefore be UTF-8 already.
pub fn read_verbatim(path: &Path, limit: u64) -> Result<String, Problem> {
    String::from_utf8(read(path, limit)?).map_err(|error| {
        let what = match input::decode(error.as_bytes()) {
            Some(_) => "it is UTF-16; save it as UTF-8",
            None => NOT_TEXT,
        };
        Problem::new(Code::FileUnreadable, what).at(path.display().to_string())
    })
}

/// Reads a file with a key or a licence, around which a mail may have text in any encoding.
pub fn read_mail(path: &Path, limit: u64) -> Result<String, Problem> {
    Ok(input::decode_lossy(&Zeroizing::new(read(path, limit)?)))
}

fn read(path: &Path, limit: u64) -> Result<Vec<u8>, Problem> {
    let fail = |error: std::io::Error| problem("read", path, &error);
    let file = File::options()
        .read(true)
        // Opening a FIFO without a writer must not block.
        .custom_flags(nix::fcntl::OFlag::O_NONBLOCK.bits())
        .open(path)
        .map_err(fail)?;
    if !file.metadata().map_err(fail)?.is_file() {
        return Err(
            Problem::new(Code::FileUnreadable, "not a regular file").at(path.display().to_string())
        );
    }
    let mut bytes = Vec::new();
    file.take(limit + 1).read_to_end(&mut bytes).map_err(fail)?;
    check_size(&bytes, limit).map_err(|problem| problem.at(path.display().to_string()))?;
    Ok(bytes)
}

/// Checks the size and the encoding. The caller adds the location to the problem.
pub fn decode(bytes: Vec<u8>, limit: u64) -> Result<String, Problem> {
    let bytes = Zeroizing::new(bytes);
    check_size(&bytes, limit)?;
    input::decode(&bytes).ok_or_else(|| Problem::new(Code::FileUnreadable, NOT_TEXT))
}

fn check_size(bytes: &[u8], limit: u64) -> Result<(), Problem> {
    if bytes.len() as u64 > limit {
        return Err(Problem::new(
            Code::FileTooLarge,
            format!("larger than {}", quorate_text::units::bytes(limit)),
        ));
    }
    Ok(())
}

/// The files in a directory and below it, in order and without hidden ones. Symlinks to directories could form a loop, and are not followed.
pub fn below(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut entries: Vec<_> = folder.read_dir()?.collect::<Result<_, _>>()?;
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(std::fs::DirEntry::file_name);
    let mut found = Vec::new();
    for entry in entries {
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            found.extend(below(&path)?);
        } else if path.is_file() {
            found.push(path);
        }
    }
    Ok(found)
}

/// A file for secrets. It has mode 0600 and appears under its name only when it is complete.
pub struct PrivateFile {
    path: PathBuf,
    force: bool,
    /// Deleted on drop, unless it is committed.
    pub temporary: NamedTempFile,
}

impl PrivateFile {
    /// Fails if the file exists, unless `force` is set.
    pub fn create(file: &Path, force: bool) -> Result<Self, Problem> {
        if file.exists() && !force {
            return Err(exists(file));
        }
        let fail = |error| problem("write", file, &error);
        let path = std::path::absolute(file).map_err(fail)?;
        let temporary = NamedTempFile::with_prefix_in(".quorate-", folder(&path)).map_err(fail)?;
        Ok(PrivateFile {
            path,
            force,
            temporary,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Problem> {
        let written = self.temporary.as_file_mut().write_all(bytes);
        written.map_err(|error| problem("write", &self.path, &error))
    }

    pub fn sync(&self) -> Result<(), Problem> {
        let synced = self.temporary.as_file().sync_all();
        synced.map_err(|error| problem("write", &self.path, &error))
    }

    pub fn commit(self) -> Result<(), Problem> {
        self.sync()?;
        let path = &self.path;
        let fail = |error| problem("write", path, &error);
        let persisted = match self.force {
            true => self.temporary.persist(path),
            false => self.temporary.persist_noclobber(path),
        };
        match persisted {
            Ok(_) => File::open(folder(path))
                .and_then(|it| it.sync_all())
                .map_err(fail),
            Err(error) if error.error.kind() == ErrorKind::AlreadyExists => Err(exists(path)),
            Err(error) => Err(fail(error.error)),
        }
    }
}

pub fn starts_with(path: &Path, magic: &[u8]) -> bool {
    let mut start = vec![0; magic.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == magic
}

/// Overwrites only an earlier file of the same format.
pub fn replace_like(path: &Path, magic: &[u8]) -> Result<PrivateFile, Problem> {
    if path.exists() && !starts_with(path, magic) {
        return Err(exists(path).next("choose another path"));
    }
    PrivateFile::create(path, path.exists())
}

pub fn write_private(path: &Path, content: &[u8], force: bool) -> Result<(), Problem> {
    let mut file = PrivateFile::create(path, force)?;
    file.write(content)?;
    file.commit()
}

pub fn exists(path: &Path) -> Problem {
    Problem::new(Code::FileExists, "the file already exists")
        .at(path.display().to_string())
        .next("choose another path, or add --force to overwrite it")
}

fn folder(absolute: &Path) -> &Path {
    absolute.parent().unwrap_or(Path::new("/"))
}

pub fn cache_folder() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let named = named.filter(|path| path.is_absolute());
    let base = named.or_else(|| Some(std::env::home_dir()?.join(".cache")))?;
    Some(base.join("quorate"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_system::files::make_folder;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn private_files_are_overwritten_only_by_force() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/a.key");
        make_folder(path.parent().unwrap(), PRIVATE_FOLDER).unwrap();
        write_private(&path, b"one", false).unwrap();
        let taken = write_private(&path, b"two", false).unwrap_err();
        assert_eq!(taken.code, "file-exists");
        assert_eq!(fs::read(&path).unwrap(), b"one");
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        write_private(&path, b"two", true).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"two");
        let mode = |p: &Path| fs::metadata(p).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().unwrap()), PRIVATE_FOLDER);
    }

    #[test]
    fn reads_only_bounded_regular_text() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        fs::write(&path, "four").unwrap();
        assert_eq!(read_text(&path, 4).unwrap(), "four");
        assert_eq!(read_text(&path, 3).unwrap_err().code, "file-too-large");
        fs::write(&path, [0xff]).unwrap();
        assert_eq!(read_text(&path, 4).unwrap_err().code, "file-unreadable");
        assert_eq!(
            read_text(folder.path(), 4).unwrap_err().code,
            "file-unreadable"
        );
        let pipe = folder.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRUSR).unwrap();
        assert_eq!(read_text(&pipe, 4).unwrap_err().code, "file-unreadable");
        let missing = read_text(&folder.path().join("b"), 4).unwrap_err();
        assert!(missing.r#where.ends_with("/b"), "{missing}");
    }
}
