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
struct Seen {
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
    /// The file was there, and may belong to the administrator.
    #[default]
    Found,
    Installed,
}

/// By path.
#[derive(Default)]
pub struct Digests {
    file: PathBuf,
    seen: BTreeMap<String, Seen>,
}

impl Digests {
    /// Whatever cannot be read is not remembered: the programs are read again.
    pub fn load(paths: &Paths) -> Self {
        let file = paths.programs();
        let seen = files::read_optional(&file).ok().flatten();
        Digests {
            seen: seen
                .and_then(|bytes| serde_json::from_slice(&bytes).ok())
                .unwrap_or_default(),
            file,
        }
    }

    pub fn of(&self, path: &Path, is: &Metadata) -> Option<String> {
        let seen = self.seen.get(path.to_str()?)?;
        (*seen == Seen::now(is, &seen.digest, seen.origin)).then(|| seen.digest.clone())
    }

    /// Whether quorate installed this very file.
    pub fn is_installed(&self, path: &Path) -> bool {
        let seen = self.seen.get(&path.display().to_string());
        let unchanged = path.metadata().is_ok_and(|is| self.of(path, &is).is_some());
        unchanged && seen.is_some_and(|seen| seen.origin == Origin::Installed)
    }

    /// `is`: taken before the file was read, so that a change meanwhile is noticed.
    pub fn remember(
        &mut self,
        path: &Path,
        is: &Metadata,
        digest: &str,
        origin: Origin,
    ) -> Result<(), Problem> {
        self.seen
            .insert(path.display().to_string(), Seen::now(is, digest, origin));
        let bytes = serde_json::to_vec_pretty(&self.seen).unwrap_or_default();
        files::write_atomic(&self.file, &bytes, 0o600)
    }
}

impl Seen {
    fn now(is: &Metadata, digest: &str, origin: Origin) -> Self {
        Seen {
            inode: is.ino(),
            size: is.size(),
            changed: (is.ctime(), is.ctime_nsec()),
            digest: digest.to_owned(),
            origin,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_changed_file_is_not_known() {
        let root = tempfile::tempdir().unwrap();
        let paths = Paths::under(root.path());
        let program = root.path().join("kubelet");
        let is = || fs::metadata(&program).unwrap();
        fs::write(&program, "one").unwrap();
        let mut digests = Digests::load(&paths);
        assert_eq!(digests.of(&program, &is()), None);
        digests
            .remember(&program, &is(), "sha256:1", Origin::Found)
            .unwrap();
        let known = Digests::load(&paths).of(&program, &is());
        assert_eq!(known.as_deref(), Some("sha256:1"));

        // Another file of the same size and, as a restored copy has it, of the same modification time.
        let copy = root.path().join("copy");
        fs::write(&copy, "two").unwrap();
        let times = fs::FileTimes::new().set_modified(is().modified().unwrap());
        fs::File::options()
            .write(true)
            .open(&copy)
            .and_then(|file| file.set_times(times))
            .unwrap();
        fs::rename(&copy, &program).unwrap();
        assert_eq!(Digests::load(&paths).of(&program, &is()), None);

        fs::write(paths.programs(), "{").unwrap();
        assert_eq!(Digests::load(&paths).of(&program, &is()), None);
    }
}
