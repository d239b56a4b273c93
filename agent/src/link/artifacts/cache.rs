//! The artifact cache on disk, with one directory per digest.

use crate::host::files;
use nix::fcntl::{Flock, FlockArg};
use quorate_proto::token::is_pin;
use quorate_proto::v1::{Code, Problem};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The longest file name, safely below the limit of file systems.
const MAX_NAME: usize = 200;

/// A validated SHA-256 digest that is safe to use as a directory name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest(String);

impl Digest {
    pub fn parse(text: &str) -> Result<Self, Problem> {
        match text.strip_prefix("sha256:") {
            Some(hex) if is_pin(text) => Ok(Digest(hex.to_owned())),
            Some(_) | None => Err(Problem::new(
                Code::ArtifactMalformed,
                "the artifact's digest is not sha256: followed by 64 hex digits",
            )),
        }
    }
}

pub struct CacheEntry {
    folder: PathBuf,
}

impl CacheEntry {
    pub fn open(cache: &Path, digest: &Digest) -> Result<Self, Problem> {
        let folder = cache.join(&digest.0);
        files::make_folder(&folder, 0o755)?;
        Ok(CacheEntry { folder })
    }

    /// The size of a complete or partial download. Creates nothing.
    pub fn size(cache: &Path, digest: &Digest) -> u64 {
        let folder = cache.join(&digest.0);
        CacheEntry { folder }
            .data()
            .metadata()
            .map_or(0, |it| it.len())
    }

    /// Excludes all other downloads of this digest on this machine.
    pub async fn lock(&self) -> Result<Flock<File>, Problem> {
        let path = self.folder.join("lock");
        let locked = blocking(move || {
            let file = File::options().create(true).append(true).open(&path)?;
            Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| io::Error::from(errno))
        });
        self.map_io_error(locked.await)
    }

    /// Opens the download, and hashes what an earlier attempt has left. With `max_dirty`, it is synced after each so many bytes.
    pub async fn resume(&self, max_dirty: Option<u64>) -> Result<Download, Problem> {
        let path = self.data();
        let opened = blocking(move || {
            let mut options = File::options();
            let file = options.read(true).append(true).create(true).open(path)?;
            let (hash, size) = files::begin_sha256(&file)?;
            let file = Arc::new(file);
            Ok(Download {
                file,
                hash,
                size,
                max_dirty,
            })
        });
        self.map_io_error(opened.await)
    }

    pub fn discard(&self) -> Result<(), Problem> {
        files::remove(&self.data())
    }

    /// Links the verified file under the artifact's name, and returns that path.
    pub fn link_as(&self, name: &str) -> Result<PathBuf, Problem> {
        if !is_file_name(name) {
            return Err(Problem::new(
                Code::ArtifactMalformed,
                "the artifact's name is not a plain file name",
            ));
        }
        let folder = self.folder.join("files");
        files::make_folder(&folder, 0o755)?;
        let file = folder.join(name);
        let same = match (fs::metadata(&file), fs::metadata(self.data())) {
            (Ok(link), Ok(data)) => link.ino() == data.ino(),
            (Ok(_) | Err(_), _) => false,
        };
        if !same {
            files::remove(&file)?;
            self.map_io_error(fs::hard_link(self.data(), &file))?;
        }
        Ok(file)
    }

    /// Converts an I/O error into a problem, with advice if the disk is full.
    pub fn map_io_error<T>(&self, result: io::Result<T>) -> Result<T, Problem> {
        result.map_err(|error| {
            let problem = Problem::new(
                Code::ArtifactStore,
                format!("cannot store the artifact: {error}"),
            )
            .at(self.folder.display().to_string());
            if matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            ) {
                problem
                    .because("the disk is full")
                    .next("free space on this node; the download then resumes")
            } else {
                problem
            }
        })
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }
}

/// The part of an artifact that is on disk, with its digest so far. It need not survive a crash, because it is hashed again before any
/// later use.
pub struct Download {
    file: Arc<File>,
    hash: ring::digest::Context,
    pub size: u64,
    max_dirty: Option<u64>,
}

impl Download {
    pub async fn append(&mut self, data: Vec<u8>) -> io::Result<()> {
        self.hash.update(&data);
        let before = self.size;
        self.size += data.len() as u64;
        let sync = self
            .max_dirty
            .is_some_and(|it| self.size / it > before / it);
        let file = Arc::clone(&self.file);
        blocking(move || {
            file.as_ref().write_all(&data)?;
            if sync { file.sync_data() } else { Ok(()) }
        })
        .await
    }

    /// The length is checked too, because the last write of a cancelled download may have arrived late.
    pub fn matches(&self, digest: &Digest) -> bool {
        self.file.metadata().is_ok_and(|it| it.len() == self.size)
            && hex::encode(self.hash.clone().finish()) == digest.0
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

/// Allows letters, digits and the punctuation of Debian file names. Rejects paths, hidden files and names that look like options.
fn is_file_name(name: &str) -> bool {
    let plain = |b: u8| {
        b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'+' | b'-' | b'~' | b':' | b'%')
    };
    !name.is_empty()
        && name.len() <= MAX_NAME
        && !name.starts_with(['.', '-'])
        && name.bytes().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_digests_become_paths() {
        let good = format!("sha256:{}", "0a".repeat(32));
        assert!(Digest::parse(&good).is_ok());
        for wrong in [
            "",
            "sha256:",
            "sha256:../../../etc/passwd",
            &good[..70],
            &format!("{good}0"),
            &good.to_uppercase(),
            &good.replace("sha256", "sha512"),
        ] {
            assert!(Digest::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_plain_names_become_files() {
        for good in ["kubeadm_1.33.13-1.1_amd64.deb", "a", "x:y", "g++"] {
            assert!(is_file_name(good), "{good}");
        }
        for wrong in [
            "",
            ".",
            "..",
            ".a",
            "-rf",
            "a/b",
            "a b",
            "a\n",
            "ä",
            &"a".repeat(201),
        ] {
            assert!(!is_file_name(wrong), "{wrong}");
        }
    }

    #[test]
    fn a_full_disk_is_reported_as_the_cause() {
        let folder = tempfile::tempdir().expect("folder");
        let digest = Digest::parse(&format!("sha256:{}", "0a".repeat(32))).expect("digest");
        let entry = CacheEntry::open(folder.path(), &digest).expect("entry");
        // Get a real ENOSPC from the kernel.
        let full = fs::write("/dev/full", b"x");
        let problem = entry.map_io_error(full).expect_err("written");
        assert_eq!(problem.cause, "the disk is full");
    }
}
