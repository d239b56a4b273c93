//! Lets root read a share that denies root, as NFS does with `root_squash`.

use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// If root is denied, the calling thread takes the IDs that own `path`, and keeps them. It must be a worker's thread.
pub fn or_as_owner<T>(path: &Path, read: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
    match read(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied && Uid::effective().is_root() => {
            become_owner(path);
            read(path)
        }
        result => result,
    }
}

/// Takes the owner of the innermost part of the path that is closed to others, and the group of the outermost.
/// The group becomes the primary one, which is the only one that a server with `manage-gids` takes from the client.
fn become_owner(path: &Path) {
    let mut has_group = false;
    for part in Vec::from_iter(path.ancestors()).into_iter().rev() {
        let Ok(found) = part.metadata() else { return };
        let needed = if found.is_dir() { 0o005 } else { 0o004 };
        if found.mode() & needed == needed {
            continue;
        }
        if found.gid() != 0 && !has_group {
            setfsgid(Gid::from_raw(found.gid()));
            has_group = true;
        }
        if found.uid() != 0 {
            setfsuid(Uid::from_raw(found.uid()));
        }
    }
}
