//! Keeps what an update replaces, so that it can be undone. Only the first version of anything is kept, so an order that is interrupted
//! and runs again still goes back to the original state.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const RECORD: &str = "record.json";

/// The part of a node that one order updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    ControlPlane,
    Node,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// A random value that differs for each update.
    pub salt: String,
    /// The name of each file's copy. `None` if the file did not exist.
    files: BTreeMap<PathBuf, Option<String>>,
    /// The previous static pod manifests, by component.
    pub manifests: BTreeMap<String, String>,
    /// The previous versions of the packages that are replaced.
    pub packages: BTreeMap<String, String>,
    /// The `packages` that apt held.
    pub held: BTreeSet<String>,
    /// The IDs of the containers whose manifests have been replaced.
    pub replaced: BTreeSet<String>,
    /// The kubelet of a control plane changes its minor version.
    pub recreates_static_pods: bool,
}

pub struct Rollback {
    folder: PathBuf,
    pub record: Record,
}

impl Rollback {
    /// Continues an interrupted update, or begins a new one.
    pub fn open(paths: &Paths, part: Part) -> Result<Self, Problem> {
        let folder = root(paths).join(match part {
            Part::ControlPlane => "control-plane",
            Part::Node => "node",
        });
        let stored = files::read_json(&folder.join(RECORD), |error| {
            let what = format!("cannot parse the record of an interrupted update: {error}");
            Problem::new(Code::File, what)
                .next("remove the file; the interrupted update can then no longer be undone")
        })?;
        let record = stored.unwrap_or_else(|| Record {
            salt: hex::encode(rand::random::<[u8; 16]>()),
            ..Record::default()
        });
        Ok(Rollback { folder, record })
    }

    pub fn save(&self) -> Result<(), Problem> {
        files::write_json(&self.folder.join(RECORD), &self.record)
    }

    /// Where the previous version of a package is kept.
    pub fn package_file(&self, package: &str) -> PathBuf {
        self.folder.join(format!("{package}.deb"))
    }

    /// Call this before the file is replaced or removed. The copy is a hard link, so the file must not be written in place.
    pub fn keep(&mut self, file: &Path) -> Result<(), Problem> {
        if self.has(file) {
            return Ok(());
        }
        let name = self.record.files.len().to_string();
        let exists = file.symlink_metadata().is_ok();
        if exists {
            files::make_folder(&self.folder, 0o700)?;
            duplicate(file, &self.folder.join(&name))?;
        }
        self.record
            .files
            .insert(file.to_owned(), exists.then_some(name));
        self.save()
    }

    /// The content that the file had before the first attempt of the update.
    pub fn original(&self, file: &Path) -> Result<Option<Vec<u8>>, Problem> {
        match self.record.files.get(file) {
            Some(Some(name)) => files::read_optional(&self.folder.join(name)),
            Some(None) => Ok(None),
            None => files::read_optional(file),
        }
    }

    pub fn has(&self, file: &Path) -> bool {
        self.record.files.contains_key(file)
    }

    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.record.files.keys()
    }

    pub fn restore_files(&self) -> Result<(), Problem> {
        for (file, name) in &self.record.files {
            match name {
                Some(name) => duplicate(&self.folder.join(name), file)?,
                None => files::remove(file)?,
            }
        }
        Ok(())
    }

    /// The record goes first, so that it never names a copy that is gone.
    pub fn discard(self) -> Result<(), Problem> {
        files::remove(&self.folder.join(RECORD))?;
        files::remove_tree(&self.folder)
    }
}

/// Forgets all interrupted updates.
pub fn discard_all(paths: &Paths) -> Result<(), Problem> {
    files::remove_tree(&root(paths))
}

fn root(paths: &Paths) -> PathBuf {
    paths.state().join("rollback")
}

/// Atomically makes `to` a hard link to `from`, or a copy if they are on different file systems.
fn duplicate(from: &Path, to: &Path) -> Result<(), Problem> {
    let identity = |path: &Path| path.symlink_metadata().ok().map(|it| (it.dev(), it.ino()));
    if identity(to).is_some() && identity(from) == identity(to) {
        return Ok(());
    }
    let fresh = to.with_file_name(format!("{}link", files::TEMP_PREFIX));
    files::remove(&fresh)?;
    match fs::hard_link(from, &fresh) {
        Ok(()) => files::rename(&fresh, to),
        Err(_) if from.is_symlink() => files::write_or_link_like(to, from, &[]),
        Err(_) => files::write_like(to, from, &files::read(from)?),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::temp_root::{temp_paths, write_private};

    #[test]
    pub fn a_resumed_update_goes_back_to_the_original_files() {
        let (_root, paths) = temp_paths();
        write_private(&paths, "/etc/old", "original");
        for text in ["first", "second"] {
            let mut rollback = Rollback::open(&paths, Part::Node).unwrap();
            for path in ["/etc/old", "/etc/new"] {
                rollback.keep(&paths.at(path)).unwrap();
                write_private(&paths, path, text);
            }
        }
        let rollback = Rollback::open(&paths, Part::Node).unwrap();
        for _ in 0..2 {
            rollback.restore_files().unwrap();
            assert_eq!(files::read_text(&paths.at("/etc/old")).unwrap(), "original");
            assert!(!paths.at("/etc/new").exists());
        }
        rollback.discard().unwrap();
        assert_eq!(
            Rollback::open(&paths, Part::Node).unwrap().files().count(),
            0
        );
    }
}
