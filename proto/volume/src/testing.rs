//! Trees for tests.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

pub mod edits;
pub mod model;

use super::tree::Folder;
use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;

const ATTRIBUTES: [&str; 2] = ["user.a=%b", "system.posix_acl_default"];

pub fn temp_folder() -> (TempDir, Folder) {
    let place = tempfile::tempdir().unwrap();
    let folder = Folder::top(place.path()).unwrap();
    (place, folder)
}

/// Bytes that do not compress.
pub fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&seed.to_le_bytes());
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}

/// The most memory that this process has had.
pub fn peak_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    let kib: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    kib << 10
}

/// Fills a directory with everything that a copy must keep.
pub fn populate(top: &Path) {
    let at = |name: &str| top.join(name);
    let long = at("sub").join("d".repeat(200));
    fs::create_dir_all(&long).unwrap();
    fs::write(long.join(OsStr::from_bytes(&[0xff; 150])), "odd").unwrap();
    fs::hard_link(long.join(OsStr::from_bytes(&[0xff; 150])), at("twin")).unwrap();
    fs::write(
        at("sub/plain"),
        Vec::from_iter((0..300_001).map(|it: u32| (it % 251) as u8)),
    )
    .unwrap();
    fs::write(at("empty"), "").unwrap();
    let sparse = File::create(long.join("sparse")).unwrap();
    sparse.write_all_at(b"middle", 1 << 20).unwrap();
    sparse.set_len(3 << 20).unwrap();
    File::create(at("ends-with-data"))
        .unwrap()
        .write_all_at(b"end", 1 << 20)
        .unwrap();
    symlink("/etc", at("outside")).unwrap();
    symlink("t".repeat(300), at("dangling")).unwrap();
    Folder::top(top).unwrap().make_fifo(c"fifo").unwrap();
    if nix::unistd::geteuid().is_root() {
        for name in ["", "empty", "outside", "fifo"] {
            lchown(at(name), Some(4_000_000_000), Some(70)).unwrap();
        }
    }
    // Version 2, then the entries for the owner, the group and the others.
    let list = b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x04\0\x05\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
    // Not every file system has them.
    let _ = lsetxattr(
        at("empty"),
        ATTRIBUTES[0],
        &b"\0\n\xff".repeat(100),
        XattrFlags::empty(),
    );
    let _ = lsetxattr(at("sub"), ATTRIBUTES[1], list, XattrFlags::empty());
    for (name, mode) in [("", 0o2750), ("empty", 0o4711), ("sub", 0o1777)] {
        fs::set_permissions(at(name), Permissions::from_mode(mode)).unwrap();
    }
    let old = UNIX_EPOCH - Duration::from_millis(1_500);
    File::open(at("empty")).unwrap().set_modified(old).unwrap();
}

/// Everything about a tree that a copy must keep, by path.
pub fn describe(top: &Path) -> BTreeMap<PathBuf, String> {
    let mut unread = vec![top.to_owned()];
    let mut found = BTreeMap::new();
    while let Some(path) = unread.pop() {
        let meta = path.symlink_metadata().unwrap();
        let mut content = String::new();
        if meta.is_dir() {
            unread.extend(path.read_dir().unwrap().map(|it| it.unwrap().path()));
        } else if meta.is_file() {
            let digest = blake3::hash(&fs::read(&path).unwrap());
            let is_sparse = meta.len() >= 1 << 20 && meta.blocks() * 512 < meta.len() / 8;
            content = format!("{digest} {} {is_sparse}", meta.nlink());
        }
        let attributes = ATTRIBUTES.map(|name| {
            let mut value = [0; 1_000];
            lgetxattr(&path, name, &mut value[..])
                .map(|length| value[..length].to_vec())
                .ok()
        });
        let numbers = (
            meta.mode(),
            meta.uid(),
            meta.gid(),
            meta.mtime(),
            meta.mtime_nsec(),
        );
        let text = format!(
            "{numbers:?} {content} {:?} {attributes:?}",
            path.read_link().ok()
        );
        found.insert(path.strip_prefix(top).unwrap().to_owned(), text);
    }
    found
}
