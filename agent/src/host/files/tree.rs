//! Recursive deletes. Every one of them goes through [`remove_tree`], which stays on one mount and follows no symbolic link.

use super::{io_problem, sync_folder};
#[cfg(test)]
use crate::host::fault_injection;
use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{UnlinkatFlags, unlinkat};
use quorate_proto::v1::{Code, Problem};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Removes a file, a symbolic link, or a directory with its content. It fails at the first mount point, which may be `path` itself, and
/// leaves what is mounted there untouched. Only links among the parents of `path` are followed.
pub fn remove_tree(path: &Path) -> Result<(), Problem> {
    #[cfg(test)]
    fault_injection::removal(path)?;
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io_problem("remove", path, &ErrorKind::InvalidInput.into()));
    };
    if path
        .symlink_metadata()
        .is_err_and(|error| is_absent(&error))
    {
        return Ok(());
    }
    let folder = File::open(parent).map_err(|error| io_problem("open", parent, &error))?;
    remove_at(folder, name, parent.to_owned())?;
    sync_folder(parent)
}

/// Removes the selected entries of a directory. The directory itself stays, and may be a mount point or a link.
pub fn remove_entries(folder: &Path, selected: impl Fn(&str) -> bool) -> Result<(), Problem> {
    for name in entries(folder)?.iter().filter(|name| selected(name)) {
        remove_tree(&folder.join(name))?;
    }
    Ok(())
}

/// The sorted names in a directory, or none if it does not exist. Names that are not UTF-8 are left out: quorate creates none.
pub fn entries(folder: &Path) -> Result<Vec<String>, Problem> {
    let listed = match fs::read_dir(folder) {
        Ok(listed) => listed,
        Err(error) if is_absent(&error) => return Ok(Vec::new()),
        Err(error) => return Err(io_problem("read", folder, &error)),
    };
    let mut names = Vec::new();
    for entry in listed {
        let entry = entry.map_err(|error| io_problem("read", folder, &error))?;
        names.extend(entry.file_name().into_string());
    }
    names.sort();
    Ok(names)
}

/// Removes an empty directory. One with content, a mount point and a link all stay.
pub fn remove_if_empty(folder: &Path) {
    let _ = fs::remove_dir(folder);
}

/// Whether an administrator has put this path elsewhere, with a symbolic link or a mount.
pub fn is_relocated(path: &Path) -> Result<bool, Problem> {
    let (Ok(meta), Some(parent)) = (path.symlink_metadata(), path.parent()) else {
        return Ok(false);
    };
    let mount = |path: &Path| {
        let file = File::open(path).map_err(|error| io_problem("open", path, &error))?;
        mount_id(file.as_fd(), path)
    };
    Ok(meta.is_symlink() || mount(path)? != mount(parent)?)
}

/// A directory that is being emptied.
struct Level {
    name: OsString,
    /// The inode of the directory that holds it.
    parent: u64,
    /// What is left to remove beside it.
    siblings: Vec<OsString>,
}

/// Uses directory descriptors, so that swapping a directory for a link cannot redirect the removal. Only one stays open, because a pod
/// can nest more directories than a process may open. `path` is that of `folder`, and is only for messages.
fn remove_at(mut folder: File, name: &OsStr, mut path: PathBuf) -> Result<(), Problem> {
    let mount = mount_id(folder.as_fd(), &path)?;
    let mut levels = Vec::<Level>::new();
    let mut names = vec![name.to_owned()];
    loop {
        if let Some(name) = names.pop() {
            path.push(&name);
            let Some(inner) = unlink_or_open(&folder, &name, &path)? else {
                path.pop();
                continue;
            };
            if mount_id(inner.as_fd(), &path)? != mount {
                return Err(mounted(&path));
            }
            let inside = names_in(&inner).map_err(|it| io_problem("read", &path, &it.into()))?;
            levels.push(Level {
                name,
                parent: inode(&folder, &path)?,
                siblings: std::mem::replace(&mut names, inside),
            });
            folder = inner;
            continue;
        }
        let Some(level) = levels.pop() else {
            return Ok(());
        };
        folder = open_folder(&folder, "..".as_ref())
            .map_err(|errno| io_problem("open", &path, &errno.into()))?;
        if inode(&folder, &path)? != level.parent {
            let error = std::io::Error::other("the directory was moved meanwhile");
            return Err(io_problem("remove", &path, &error));
        }
        let removed = unlinkat(&folder, level.name.as_os_str(), UnlinkatFlags::RemoveDir);
        outcome(removed, &path)?;
        path.pop();
        names = level.siblings;
    }
}

/// Returns a directory, and removes anything else.
fn unlink_or_open(folder: &File, name: &OsStr, path: &Path) -> Result<Option<File>, Problem> {
    let result = match unlinkat(folder, name, UnlinkatFlags::NoRemoveDir) {
        Err(Errno::EISDIR) => match open_folder(folder, name) {
            Ok(inner) => return Ok(Some(inner)),
            Err(errno) => Err(errno),
        },
        result => result,
    };
    outcome(result, path).map(|()| None)
}

fn outcome(result: Result<(), Errno>, path: &Path) -> Result<(), Problem> {
    match result {
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(Errno::EBUSY) => Err(mounted(path)),
        Err(errno) => Err(io_problem("remove", path, &errno.into())),
    }
}

fn open_folder(parent: &File, name: &OsStr) -> Result<File, Errno> {
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    openat(parent, name, flags, Mode::empty()).map(File::from)
}

fn names_in(folder: &File) -> Result<Vec<OsString>, Errno> {
    let mut listing = Dir::from_fd(open_folder(folder, ".".as_ref())?.into())?;
    let mut names = listing
        .iter()
        .map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned()))
        .collect::<Result<Vec<OsString>, Errno>>()?;
    names.retain(|name| name != "." && name != "..");
    Ok(names)
}

fn inode(folder: &File, path: &Path) -> Result<u64, Problem> {
    let meta = folder.metadata();
    Ok(meta.map_err(|it| io_problem("stat", path, &it))?.ino())
}

/// The mount that an open file is on. Device numbers would not do: a bind mount has the device of its source.
fn mount_id(file: BorrowedFd<'_>, path: &Path) -> Result<u64, Problem> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd()));
    let id = info.ok().and_then(|info| {
        let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;
        id.trim().parse().ok()
    });
    id.ok_or_else(|| {
        Problem::new(
            Code::File,
            "cannot tell whether a directory is a mount point",
        )
        .at(path.display().to_string())
        .because("/proc/self/fdinfo is not readable")
        .next("mount /proc, then try again")
    })
}

fn mounted(path: &Path) -> Problem {
    let path = path.display();
    Problem::new(
        Code::Mount,
        format!("{path} is a mount point; its data was not deleted"),
    )
    .at(path.to_string())
    .because("quorate never deletes files across a mount point")
    .next("unmount it, then run the command again")
}

fn is_absent(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::files::testing::{bind, in_mount_namespace, touch};
    use std::os::unix::fs::symlink;

    #[test]
    fn links_are_removed_and_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        touch(&at("kept/file"));
        touch(&at("tree/a/b/file"));
        fs::write(at("tree").join(OsStr::from_bytes(b"\xff")), "").unwrap();
        for link in ["tree/a/link", "link"] {
            symlink(at("kept"), at(link)).unwrap();
        }
        for name in ["tree", "link", "missing", "missing/below", "kept/file/x"] {
            remove_tree(&at(name)).unwrap();
        }
        assert_eq!(entries(root.path()).unwrap(), ["kept"]);
        assert!(at("kept/file").exists());
    }

    #[test]
    fn a_tree_may_be_deeper_than_any_path() {
        let root = tempfile::tempdir().unwrap();
        let mut folder = File::open(root.path()).unwrap();
        for _ in 0..5_000 {
            nix::sys::stat::mkdirat(&folder, "d", Mode::S_IRWXU).unwrap();
            folder = open_folder(&folder, "d".as_ref()).unwrap();
        }
        drop(folder);
        remove_tree(&root.path().join("d")).unwrap();
        assert!(entries(root.path()).unwrap().is_empty());
    }

    #[test]
    #[ignore = "needs root"]
    fn a_bind_mount_of_the_same_file_system_stops_the_delete() {
        in_mount_namespace(|root| {
            let at = |name: &str| root.join(name);
            touch(&at("volume/data"));
            bind(&at("volume"), &at("real/tree/a/mount"));
            bind(&at("volume/data"), &at("real/files/data"));
            symlink(at("real"), at("link")).unwrap();
            for (tree, mount) in [
                ("real/tree", "real/tree/a/mount"),
                ("link/tree", "link/tree/a/mount"),
                ("link/tree/a/mount", "link/tree/a/mount"),
                ("real/files", "real/files/data"),
            ] {
                let problem = remove_tree(&at(tree)).unwrap_err();
                assert_eq!(problem.code, "mount");
                assert_eq!(Path::new(&problem.r#where), at(mount));
                assert!(at("volume/data").exists() && at(mount).exists());
            }
            for (name, relocated) in [("link", true), ("link/tree/a/mount", true), ("real", false)]
            {
                assert_eq!(is_relocated(&at(name)), Ok(relocated), "{name}");
            }
        });
    }

    #[test]
    #[ignore = "needs root"]
    fn files_move_between_mounts() {
        in_mount_namespace(|root| {
            touch(&root.join("disk/file"));
            bind(&root.join("disk"), &root.join("mount"));
            super::super::rename(&root.join("mount/file"), &root.join("file")).unwrap();
            assert!(root.join("file").exists() && !root.join("disk/file").exists());
        });
    }
}
