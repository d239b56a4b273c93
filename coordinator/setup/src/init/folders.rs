//! The directories of a coordinator. Its daemon is not root, and has to reach both of them.

use super::{config_files, daemon_user};
use nix::unistd::User;
use quorate_proto::v1::Problem;
use quorate_system::files::{make_folder, problem};
use std::fs::{DirEntry, Metadata, Permissions, set_permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The configuration directory that the systemd unit reads.
pub const CONFIG_DIR: &str = "/etc/quorate";

const PUBLIC_FOLDER: u32 = 0o755;
const PRIVATE_FOLDER: u32 = 0o700;
/// The permission of others to enter a directory. The group's and the owner's are three and six bits higher.
const MAY_ENTER: u32 = 0o001;

pub fn make_state_folder(state_dir: &Path) -> Result<(), Problem> {
    if let Some(parent) = state_dir.parent() {
        make_folder(parent, PUBLIC_FOLDER)?;
    }
    make_folder(state_dir, PRIVATE_FOLDER)
}

pub fn make_config_folder(config_dir: &Path) -> Result<(), Problem> {
    make_folder(config_dir, PUBLIC_FOLDER)?;
    open_config_folder(config_dir).map(drop)
}

/// Lets the daemon into the directory of its configuration, which may have been created under a strict umask. The secrets in it have modes
/// of their own. Returns whether it was closed.
pub fn open_config_folder(config_dir: &Path) -> Result<bool, Problem> {
    match daemon_user()? {
        Some(daemon) => open_to(&daemon, config_dir),
        None => Ok(false),
    }
}

fn open_to(user: &User, folder: &Path) -> Result<bool, Problem> {
    let fail = |error| problem("change the mode of", folder, &error);
    let found = folder.metadata().map_err(fail)?;
    if may_enter(user, &found) || !is_own(folder).map_err(fail)? {
        return Ok(false);
    }
    set_permissions(folder, Permissions::from_mode(PUBLIC_FOLDER)).map_err(fail)?;
    Ok(true)
}

/// Another directory may be a user's home, whose mode is all that protects its other files.
fn is_own(folder: &Path) -> std::io::Result<bool> {
    let own = config_files(folder);
    let is_own_file =
        |entry: std::io::Result<DirEntry>| entry.is_ok_and(|entry| own.contains(&entry.path()));
    Ok(folder == Path::new(CONFIG_DIR) || folder.read_dir()?.all(is_own_file))
}

fn may_enter(user: &User, folder: &Metadata) -> bool {
    let permission = if folder.uid() == user.uid.as_raw() {
        MAY_ENTER << 6
    } else if folder.gid() == user.gid.as_raw() {
        MAY_ENTER << 3
    } else {
        MAY_ENTER
    };
    folder.mode() & permission != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_other_files_stays_closed() {
        let folder = tempfile::tempdir().unwrap();
        let stranger = User::from_name("daemon").unwrap().unwrap();
        for (name, is_opened) in [("coordinator.yaml", true), ("notes", false)] {
            std::fs::write(folder.path().join(name), "").unwrap();
            set_permissions(folder.path(), Permissions::from_mode(0o700)).unwrap();
            assert_eq!(open_to(&stranger, folder.path()).unwrap(), is_opened);
        }
    }

    #[test]
    fn only_a_directory_that_keeps_the_daemon_out_is_opened() {
        let folder = tempfile::tempdir().unwrap();
        let stranger = User::from_name("daemon").unwrap().unwrap();
        let member = User {
            gid: folder.path().metadata().unwrap().gid().into(),
            ..stranger.clone()
        };
        for (user, before, after) in [
            (&stranger, 0o700, 0o755),
            (&stranger, 0o750, 0o755),
            (&stranger, 0o711, 0o711),
            (&member, 0o750, 0o750),
        ] {
            set_permissions(folder.path(), Permissions::from_mode(before)).unwrap();
            assert_eq!(open_to(user, folder.path()).unwrap(), before != after);
            assert_eq!(folder.path().metadata().unwrap().mode() & 0o777, after);
        }
    }
}
