//! Changes the owner of a directory tree to a user who may already write to it. That user could replace any entry with a link to one of
//! root's files at any time, so each file is opened first, then checked and changed through its descriptor.

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::User;
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::problem;
use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

pub(super) fn chown_tree(folder: &Path, to: &User) -> Result<(), Problem> {
    // Only root can write to the parent directory, so a link here is safe to follow.
    let opened =
        File::open(folder).map_err(|error| problem("change the owner of", folder, &error))?;
    chown_opened(opened, folder, to)
}

/// Changes a directory after its contents, so that nobody else can modify root's entries in the meantime.
fn chown_opened(opened: File, path: &Path, to: &User) -> Result<(), Problem> {
    let fail = |error: io::Error| problem("change the owner of", path, &error);
    let uid = to.uid.as_raw();
    let gid = to.gid.as_raw();
    let found = opened.metadata().map_err(fail)?;
    if !found.is_dir() {
        if found.nlink() > 1 && found.uid() != uid {
            return Err(linked(path, to));
        }
        return fchown(&opened, Some(uid), Some(gid)).map_err(fail);
    }
    let mut folder = Dir::from_fd(opened.into()).map_err(|errno| fail(errno.into()))?;
    let entries = folder.iter();
    let names = entries.map(|entry| entry.map(|it| it.file_name().to_owned()));
    let names: Vec<CString> = names
        .collect::<Result<_, Errno>>()
        .map_err(|errno| fail(errno.into()))?;
    for name in names {
        if !matches!(name.to_bytes(), b"." | b"..") {
            chown_entry(&folder, &name, path, to)?;
        }
    }
    fchown(&folder, Some(uid), Some(gid)).map_err(fail)
}

fn chown_entry(folder: &Dir, name: &CStr, path: &Path, to: &User) -> Result<(), Problem> {
    let path = path.join(OsStr::from_bytes(name.to_bytes()));
    // O_NONBLOCK keeps a FIFO or device from blocking the open.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    match openat(folder, name, flags, Mode::empty()) {
        Ok(opened) => chown_opened(opened.into(), &path, to),
        // Skip symbolic links, whose targets may be outside the tree.
        Err(Errno::ELOOP) => Ok(()),
        Err(errno) => Err(problem("change the owner of", &path, &errno.into())),
    }
}

fn linked(path: &Path, to: &User) -> Problem {
    let what = format!(
        "a file has several hard links, so its owner was not changed to {}",
        to.name
    );
    Problem::new(Code::FileLinked, what)
        .at(path.display().to_string())
        .because("it may be an unrelated file that was linked here to gain access to it")
        .next(format!(
            "find / -xdev -samefile {}; remove the extra link, then try again",
            path.display()
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::unistd::geteuid;
    use std::fs::{create_dir_all, hard_link, metadata, remove_file, write};
    use std::os::unix::fs::symlink;

    #[test]
    fn links_out_of_the_directory_are_not_followed() {
        let other = User::from_name("daemon").unwrap().unwrap();
        let location = tempfile::tempdir().unwrap();
        let state = location.path().join("state");
        let outside = location.path().join("shadow");
        let own = state.join("store/tail");
        let second = state.join("store/second");
        create_dir_all(state.join("store")).unwrap();
        write(&outside, "root's").unwrap();
        write(&own, "").unwrap();
        // Simulate a file that was replaced by a link after it was listed.
        symlink(&outside, state.join("link")).unwrap();
        let folder = Dir::open(&state, OFlag::empty(), Mode::empty()).unwrap();
        chown_entry(&folder, c"link", &state, &other).unwrap();

        hard_link(&outside, &second).unwrap();
        let folder = Dir::open(&state.join("store"), OFlag::empty(), Mode::empty()).unwrap();
        let refused = chown_entry(&folder, c"second", &state, &other).unwrap_err();
        assert_eq!(refused.code, "file-linked");
        remove_file(&second).unwrap();

        // Only root can change the owner of a file.
        if geteuid().is_root() {
            chown_tree(&state, &other).unwrap();
            for given in [&state, &own] {
                assert_eq!(metadata(given).unwrap().uid(), other.uid.as_raw());
            }
        }
        assert_eq!(metadata(&outside).unwrap().uid(), geteuid().as_raw());
    }
}
