//! A file that is being written. It has a name of its own until it is whole, so that writes can run side by side.

use super::modes;
use super::mount::Mount;
use super::reserve::Reserve;
use std::fs::{self, DirEntry, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;
use ulid::Ulid;

pub const PREFIX: &str = ".quorate-part-";
/// An entry still fits when the reserve is reached, and so does a record that precedes deletions.
const SMALL_FILE_BYTES: u64 = 1 << 20;
/// A running upload writes far more often, even if the clocks differ by a time zone.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3_600);

static OF_USER: LazyLock<String> = LazyLock::new(|| format!("{PREFIX}{}-", nix::unistd::geteuid()));
static OF_PROCESS: LazyLock<String> =
    LazyLock::new(|| format!("{}{}-", *OF_USER, Ulid::generate()));

pub struct Part {
    /// It is closed before `_cleanup` removes it, because NFS keeps a file that is open.
    file: File,
    path: PathBuf,
    _cleanup: Cleanup,
    target: PathBuf,
    reserve: Reserve,
    /// FUSE programs for buckets upload the whole file at each sync.
    syncs_chunks: bool,
    bytes: u64,
}

struct Cleanup(PathBuf);

impl Drop for Cleanup {
    fn drop(&mut self) {
        // After the rename, there is no such file.
        let _ = fs::remove_file(&self.0);
    }
}

impl Part {
    pub fn create(root: &Path, name: &str, tidies: bool) -> io::Result<Self> {
        let is_shared = modes::make_folders(root, name)?;
        let target = root.join(name);
        let folder = target.parent().unwrap_or(root);
        if tidies {
            modes::entries(folder).for_each(|it| remove_if_interrupted(&it));
        }
        let mount = Mount::of(folder)?;
        let part = tempfile::Builder::new()
            .prefix(&*OF_PROCESS)
            .tempfile_in(folder)?;
        let (file, path) = part.keep()?;
        if is_shared {
            modes::set_mode(&path, modes::READABLE);
        }
        Ok(Part {
            file,
            _cleanup: Cleanup(path.clone()),
            path,
            target,
            reserve: Reserve::on(&mount),
            syncs_chunks: !mount.is_fuse(),
            bytes: 0,
        })
    }

    /// Returns the number of bytes that may not have left this machine's memory.
    pub fn append(&mut self, chunk: &[u8]) -> io::Result<u64> {
        self.bytes += chunk.len() as u64;
        if self.bytes > SMALL_FILE_BYTES {
            self.reserve.admit(&self.file, chunk.len() as u64)?;
        }
        self.file.write_all(chunk)?;
        if !self.syncs_chunks {
            return Ok(self.bytes);
        }
        // Otherwise a server's free space would not show these bytes, and a long last sync would look like a hung mount.
        self.file.sync_data()?;
        Ok(0)
    }

    pub fn sync(&mut self) -> io::Result<()> {
        self.file.sync_all()
    }

    pub fn publish(&mut self) -> io::Result<()> {
        fs::rename(&self.path, &self.target)?;
        if let Some(folder) = self.target.parent() {
            // Some network file systems cannot sync a directory.
            let _ = File::open(folder).and_then(|folder| folder.sync_all());
        }
        Ok(())
    }
}

/// One process at a time writes to a directory, so a part from another process of this user is left over from a crash.
fn remove_if_interrupted(entry: &DirEntry) {
    let name = entry.file_name().to_string_lossy().into_owned();
    if name.starts_with(&*OF_USER) && !name.starts_with(&*OF_PROCESS) {
        let _ = fs::remove_file(entry.path());
    } else {
        remove_if_abandoned(entry);
    }
}

pub fn remove_if_abandoned(entry: &DirEntry) {
    let name = entry.file_name().to_string_lossy().into_owned();
    let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
    if name.starts_with(PREFIX)
        && !name.starts_with(&*OF_PROCESS)
        && age().is_some_and(|age| age > ABANDONED_AFTER)
    {
        let _ = fs::remove_file(entry.path());
    }
}
