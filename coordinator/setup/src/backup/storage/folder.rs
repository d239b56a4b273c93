//! Writes to a directory that coordinators with different user IDs may share.
//!
//! Anyone who may write to the location gets access to a cluster's directory in it. That directory alone decides, and what is in it is open:
//! the service may neither change a file's group nor pass it on with the setgid bit.

use super::Fill;
use nix::fcntl::OFlag;
use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const PRIVATE: u32 = 0o700;
const OPEN: u32 = 0o777;
/// Without it, anyone who may write to the location can replace a cluster's directory, so opening that gives nothing away.
const STICKY: u32 = 0o1000;
const READABLE: u32 = 0o644;

pub fn write(root: &Path, name: &str, fill: Fill<'_>) -> io::Result<()> {
    let path = root.join(name);
    let folder = path.parent().unwrap_or(root);
    fs::DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE)
        .create(folder)?;
    let is_shared = name
        .split_once('/')
        .is_some_and(|(cluster, _)| share(root, cluster));
    // One name for each user, so that interrupted uploads do not accumulate.
    let part = folder.join(format!(".quorate-part-{}", nix::unistd::geteuid()));
    let _ = fs::remove_file(&part);
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&part)?;
    if is_shared {
        set_mode(&part, READABLE);
    }
    let mut out = BufWriter::new(&file);
    let written = fill(&mut out)
        .and_then(|()| out.flush())
        .and_then(|()| file.sync_all());
    if written.is_err() {
        let _ = fs::remove_file(&part);
        return written;
    }
    fs::rename(&part, &path)?;
    // Some network file systems cannot sync a directory.
    let _ = File::open(folder).and_then(|folder| folder.sync_all());
    Ok(())
}

/// Makes the modes of a cluster's backups follow that of the location. Returns whether others may write there.
pub fn share(root: &Path, cluster: &str) -> bool {
    let folder = root.join(cluster);
    let location = mode(root);
    let allows = |bit: u32| location & bit != 0;
    let group_writes = allows(0o020);
    let others_write = allows(0o002);
    let others_enter = allows(0o001);
    let artifacts = folder.join("artifacts");
    let volumes = folder.join("volumes");
    if allows(STICKY) || !(group_writes || others_write) {
        if mode(&artifacts) & OPEN == OPEN || mode(&folder) & OPEN == OPEN {
            set_mode(&folder, PRIVATE);
        }
        return false;
    }
    let access = if others_enter && !others_write {
        0o770
    } else {
        OPEN
    };
    set_mode(&folder, access);
    // Another user could point a link at the coordinator's own files.
    if folder.is_symlink() || artifacts.is_symlink() || volumes.is_symlink() {
        return true;
    }
    set_mode(&artifacts, OPEN);
    set_mode(&volumes, OPEN);
    let listings = [&folder, &artifacts, &volumes]
        .into_iter()
        .filter_map(|path| fs::read_dir(path).ok());
    for entry in listings.flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_entry = name
            .strip_suffix(".json")
            .is_some_and(|id| ulid::Ulid::from_string(id).is_ok());
        if is_entry || name.ends_with(".age") {
            set_mode(&entry.path(), READABLE);
        }
    }
    true
}

pub fn is_open_to_all(root: &Path) -> bool {
    mode(root) & (STICKY | 0o002) == 0o002
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).map_or(0, |metadata| metadata.mode() & (OPEN | STICKY))
}

/// It does nothing to a link or to another user's file, and on a file system without modes.
fn set_mode(path: &Path, wanted: u32) {
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    if mode(path) != wanted
        && let Ok(file) = File::options().read(true).custom_flags(flags).open(path)
    {
        let _ = file.set_permissions(Permissions::from_mode(wanted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_are_open_to_whoever_may_write_to_the_location() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        for (location, folder, first_file) in [
            (0o755, 0o700, 0o600),
            (0o2775, 0o770, 0o644),
            (0o770, 0o777, 0o644),
            (0o1777, 0o700, 0o644),
            (0o777, 0o777, 0o644),
            (0o750, 0o700, 0o644),
        ] {
            set_mode(root, location);
            write(root, &format!("c/artifacts/{location:o}.age"), &mut |to| {
                to.write_all(b"x")
            })
            .unwrap();
            let modes = ["c", "c/artifacts/755.age"].map(|name| mode(&root.join(name)));
            assert_eq!(modes, [folder, first_file], "{location:o}");
        }
    }
}
