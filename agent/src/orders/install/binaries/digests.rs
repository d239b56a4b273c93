//! Caches the digests of installed programs, which amount to hundreds of megabytes per node. A file is hashed again only when its
//! inode, size or ctime changes. Only the kernel can set ctime.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    inode: u64,
    size: u64,
    /// Seconds and nanoseconds.
    changed: (i64, i64),
    digest: String,
    #[serde(default)]
    origin: Origin,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Origin {
    /// The file already existed and may belong to the administrator.
    #[default]
    Found,
    Installed,
}

/// The cached digests, by path.
pub struct Digests {
    file: PathBuf,
    seen: BTreeMap<String, Entry>,
}

impl Digests {
    /// An unreadable cache is treated as empty, so the binaries are hashed again.
    pub fn load(paths: &Paths) -> Self {
        let file = paths.programs();
        let bytes = files::read(&file).unwrap_or_default();
        let seen = serde_json::from_slice(&bytes).unwrap_or_default();
        Digests { file, seen }
    }

    pub fn of(&self, path: &Path, metadata: &Metadata) -> Option<String> {
        let seen = self.seen.get(path.to_str()?)?;
        (*seen == Entry::now(metadata, &seen.digest, seen.origin)).then(|| seen.digest.clone())
    }

    /// Whether quorate installed this file and it has not changed since.
    pub fn is_installed(&self, path: &Path) -> bool {
        let seen = self.seen.get(&path.display().to_string());
        let unchanged = path
            .metadata()
            .is_ok_and(|metadata| self.of(path, &metadata).is_some());
        unchanged && seen.is_some_and(|seen| seen.origin == Origin::Installed)
    }

    /// `metadata` must be taken before the file is read, so that a concurrent change is detected.
    pub fn remember(
        &mut self,
        path: &Path,
        metadata: &Metadata,
        digest: &str,
        origin: Origin,
    ) -> Result<(), Problem> {
        self.seen.insert(
            path.display().to_string(),
            Entry::now(metadata, digest, origin),
        );
        let bytes = serde_json::to_vec_pretty(&self.seen).unwrap_or_default();
        files::write_atomic(&self.file, &bytes, 0o600)
    }
}

impl Entry {
    fn now(metadata: &Metadata, digest: &str, origin: Origin) -> Self {
        Entry {
            inode: metadata.ino(),
            size: metadata.size(),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
            digest: digest.to_owned(),
            origin,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;
    use std::fs;

    #[test]
    fn a_changed_file_invalidates_its_cached_digest() {
        let (root, paths) = temp_paths();
        let program = root.path().join("kubelet");
        let metadata = || fs::metadata(&program).unwrap();
        fs::write(&program, "one").unwrap();
        let mut digests = Digests::load(&paths);
        assert_eq!(digests.of(&program, &metadata()), None);
        digests
            .remember(&program, &metadata(), "sha256:1", Origin::Found)
            .unwrap();
        let known = Digests::load(&paths).of(&program, &metadata());
        assert_eq!(known.as_deref(), Some("sha256:1"));

        // Replace it with a file of the same size and modification time, as a restore from backup would.
        let copy = root.path().join("copy");
        fs::write(&copy, "two").unwrap();
        let times = fs::FileTimes::new().set_modified(metadata().modified().unwrap());
        fs::File::options()
            .write(true)
            .open(&copy)
            .and_then(|file| file.set_times(times))
            .unwrap();
        fs::rename(&copy, &program).unwrap();
        assert_eq!(Digests::load(&paths).of(&program, &metadata()), None);

        fs::write(paths.programs(), "{").unwrap();
        assert_eq!(Digests::load(&paths).of(&program, &metadata()), None);
    }
}
