//! What a restore has to reproduce. It is read without the code that is under test.

use nix::sys::statfs::{XFS_SUPER_MAGIC, fstatfs};
use rustix::fs::{SeekFrom, lgetxattr, llistxattr, seek};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// With the kind of file.
    mode: u32,
    owner: (u32, u32),
    modified: (i64, i64),
    extended: BTreeMap<Vec<u8>, Vec<u8>>,
    target: Option<PathBuf>,
    /// The first of the paths that are hard links to it.
    pub first_path: PathBuf,
    content: Option<Content>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Content {
    size: u64,
    /// The rest is holes. They do not count in a file of one block, nor on XFS, where reading a file can turn a hole into zeros.
    runs: Option<Vec<Range<u64>>>,
    /// Of the blocks that are not blank, with their offsets.
    digest: blake3::Hash,
}

/// The paths are relative.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model(pub BTreeMap<PathBuf, Node>);

impl Model {
    pub fn of(top: &Path) -> Model {
        let mut first_paths = HashMap::new();
        let describe = |relative: PathBuf| {
            let path = top.join(&relative);
            let meta = path.symlink_metadata().unwrap();
            let first_path = first_paths.entry(meta.ino()).or_insert(relative.clone());
            let node = Node {
                mode: meta.mode(),
                owner: (meta.uid(), meta.gid()),
                modified: (meta.mtime(), meta.mtime_nsec()),
                extended: extended(&path),
                target: path.read_link().ok(),
                first_path: first_path.clone(),
                content: meta.is_file().then(|| content(&path, meta.len())),
            };
            (relative, node)
        };
        Model(paths(top).into_iter().map(describe).collect())
    }

    /// Without the top directory itself.
    pub fn below(top: &Path) -> Model {
        let mut model = Model::of(top);
        model.0.remove(Path::new(""));
        model
    }

    /// The paths that only one of the two has, or at which they differ.
    pub fn differences<'a>(&'a self, other: &'a Model) -> BTreeSet<&'a PathBuf> {
        let all = self.0.keys().chain(other.0.keys());
        all.filter(|path| self.0.get(*path) != other.0.get(*path))
            .collect()
    }

    #[track_caller]
    pub fn assert_is_in(&self, top: &Path) {
        let found = Model::of(top);
        if let Some(path) = self.differences(&found).first() {
            assert_eq!(found.0.get(*path), self.0.get(*path), "{path:?}");
        }
    }
}

/// They are relative and sorted. The first is empty.
pub fn paths(top: &Path) -> Vec<PathBuf> {
    let mut unread = vec![PathBuf::new()];
    let mut found = Vec::new();
    while let Some(relative) = unread.pop() {
        let path = top.join(&relative);
        if path.symlink_metadata().unwrap().is_dir() {
            let entries = path.read_dir().unwrap();
            unread.extend(entries.map(|it| relative.join(it.unwrap().file_name())));
        }
        found.push(relative);
    }
    found.sort();
    found
}

fn extended(path: &Path) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut names = [0; 4096];
    let length = llistxattr(path, &mut names[..]).unwrap_or(0);
    let with_value = |name: &[u8]| {
        let mut value = [0; 4096];
        let length = lgetxattr(path, name, &mut value[..]).unwrap();
        (name.to_vec(), value[..length].to_vec())
    };
    let names = names[..length].split(|byte| *byte == 0);
    names.filter(|it| !it.is_empty()).map(with_value).collect()
}

fn content(path: &Path, size: u64) -> Content {
    let file = File::open(path).unwrap();
    let runs = runs(&file);
    let mut hasher = blake3::Hasher::new();
    let blocks = runs.iter().cloned().flat_map(|it| it.step_by(BLOCK_BYTES));
    for offset in blocks {
        let mut block = [0; BLOCK_BYTES];
        let length = BLOCK_BYTES.min((size - offset) as usize);
        file.read_exact_at(&mut block[..length], offset).unwrap();
        if block != [0; BLOCK_BYTES] {
            hasher.update(&offset.to_le_bytes()).update(&block);
        }
    }
    let is_on_xfs = fstatfs(&file).unwrap().filesystem_type() == XFS_SUPER_MAGIC;
    Content {
        size,
        runs: (size > BLOCK_BYTES as u64 && !is_on_xfs).then_some(runs),
        digest: hasher.finalize(),
    }
}

fn runs(file: &File) -> Vec<Range<u64>> {
    let mut runs = Vec::new();
    let mut end = 0;
    while let Ok(start) = seek(file, SeekFrom::Data(end)) {
        end = seek(file, SeekFrom::Hole(start)).unwrap();
        runs.push(start..end);
    }
    runs
}
