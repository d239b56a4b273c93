//! The modes in a directory that coordinators with different user IDs may share.
//!
//! Anyone who may write to the location gets access to a cluster's directory in it. That directory alone decides, and what is in it is open:
//! the service may neither change a file's group nor pass it on with the setgid bit.

use nix::fcntl::OFlag;
use std::fs::{self, DirEntry, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const PRIVATE: u32 = 0o700;
const OPEN: u32 = 0o777;
/// Without it, anyone who may write to the location can replace a cluster's directory, so opening that gives nothing away.
const STICKY: u32 = 0o1000;
pub const READABLE: u32 = 0o644;
/// Far more levels than the backups have.
const MAX_DEPTH: usize = 16;

/// Creates the directories of the file `name`. Returns whether others may write there.
pub fn make_folders(root: &Path, name: &str) -> io::Result<bool> {
    let Some((folders, _)) = name.rsplit_once('/') else {
        return Ok(false);
    };
    let mut folders = folders.split('/');
    let mut path = root.join(folders.next().unwrap_or_default());
    make_folder(&path)?;
    let before = mode(&path);
    let mut is_shared = follow_location(root, &path);
    if is_shared && mode(&path) != before {
        open_content(&path);
    }
    for folder in folders {
        // Another user could point a link at the coordinator's own files.
        is_shared &= !path.is_symlink();
        path.push(folder);
        make_folder(&path)?;
        if is_shared {
            set_mode(&path, OPEN);
        }
    }
    Ok(is_shared)
}

fn make_folder(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE)
        .create(path)
}

/// Makes the modes of a cluster's backups follow that of the location.
pub fn share(root: &Path, cluster: &Path) {
    if follow_location(root, cluster) {
        open_content(cluster);
    }
}

/// Sets the mode of a cluster's directory. Returns whether others may write there.
fn follow_location(root: &Path, cluster: &Path) -> bool {
    let location = mode(root);
    let allows = |bit: u32| location & bit != 0;
    let group_writes = allows(0o020);
    let others_write = allows(0o002);
    let others_enter = allows(0o001);
    if allows(STICKY) || !(group_writes || others_write) {
        let is_open = |path: &Path| mode(path) & OPEN == OPEN;
        let has_open_folder = || entries(cluster).any(|it| is_folder(&it) && is_open(&it.path()));
        if mode(cluster) != PRIVATE && (is_open(cluster) || has_open_folder()) {
            set_mode(cluster, PRIVATE);
        }
        return false;
    }
    let access = if others_enter && !others_write {
        0o770
    } else {
        OPEN
    };
    set_mode(cluster, access);
    true
}

fn open_content(cluster: &Path) {
    walk(cluster, &mut |entry| {
        let path = entry.path();
        if is_folder(entry) {
            set_mode(&path, OPEN);
        } else if path
            .extension()
            .is_some_and(|it| it == "age" || it == "json")
        {
            set_mode(&path, READABLE);
        }
    });
}

/// Visits everything below the directory, and follows no link.
pub fn walk(folder: &Path, visit: &mut dyn FnMut(&DirEntry)) {
    let mut pending = vec![(folder.to_owned(), 0)];
    while let Some((folder, depth)) = pending.pop() {
        if depth == MAX_DEPTH || folder.is_symlink() {
            continue;
        }
        for entry in entries(&folder) {
            visit(&entry);
            if is_folder(&entry) {
                pending.push((entry.path(), depth + 1));
            }
        }
    }
}

pub fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

fn is_folder(entry: &DirEntry) -> bool {
    entry.file_type().is_ok_and(|it| it.is_dir())
}

pub fn is_open_to_all(root: &Path) -> bool {
    mode(root) & (STICKY | 0o002) == 0o002
}

pub fn mode(path: &Path) -> u32 {
    fs::metadata(path).map_or(0, |metadata| metadata.mode() & (OPEN | STICKY))
}

/// It does nothing to a link or to another user's file, and on a file system without modes.
pub fn set_mode(path: &Path, wanted: u32) {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    if mode(path) != wanted
        && let Ok(file) = File::options().read(true).custom_flags(flags).open(path)
    {
        let _ = file.set_permissions(Permissions::from_mode(wanted));
    }
}
