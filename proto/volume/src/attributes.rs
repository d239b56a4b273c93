//! The owner, mode, time and extended attributes of a file. Access control lists are extended attributes.

use super::failure::Result;
use super::tree::{Folder, Kind, NANOSECONDS, Status};
use rustix::fs::{self as sys, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use std::ffi::{CStr, OsStr};
use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, fchown, lchown};
use std::path::{Path, PathBuf};

/// The kernel's limit for a value, and for a list of names.
const MAX_BYTES: usize = 64 << 10;
const USUAL_BYTES: usize = 256;
/// Applications depend on these. The others belong to one file system or security module, which the target may lack.
const ESSENTIAL: [&[u8]; 3] = [b"user.", b"system.posix_acl_", b"security.capability"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub owner: u32,
    pub group: u32,
    pub mode: u32,
    /// Nanoseconds since 1970.
    pub modified: i128,
    /// Names and values.
    pub extended: Vec<(Vec<u8>, Vec<u8>)>,
}

pub enum Subject<'a> {
    Open(&'a File),
    /// A symbolic link or a FIFO, which is not opened.
    Named(PathBuf, Kind),
}

impl<'a> Subject<'a> {
    pub fn named(folder: &'a Folder, name: &CStr, kind: Kind) -> Self {
        let folder = format!("/proc/self/fd/{}", folder.file.as_raw_fd());
        let name = OsStr::from_bytes(name.to_bytes());
        Subject::Named(Path::new(&folder).join(name), kind)
    }

    fn names(&self) -> Result<Vec<Vec<u8>>> {
        let list = sized(|buffer| match self {
            Subject::Open(file) => sys::flistxattr(file, buffer),
            Subject::Named(path, _) => sys::llistxattr(path, buffer),
        })?;
        let list = list.unwrap_or_default();
        let names = list.split(|byte| *byte == 0).filter(|it| !it.is_empty());
        Ok(names.map(<[u8]>::to_vec).collect())
    }

    fn get(&self, name: &[u8]) -> Result<Option<Vec<u8>>> {
        sized(|buffer| match self {
            Subject::Open(file) => sys::fgetxattr(file, name, buffer),
            Subject::Named(path, _) => sys::lgetxattr(path, name, buffer),
        })
    }

    /// Without a value, removes it.
    fn set(&self, name: &[u8], value: Option<&[u8]>) -> Result<()> {
        let flags = XattrFlags::empty();
        let result = match (self, value) {
            (Subject::Open(file), Some(value)) => sys::fsetxattr(file, name, value, flags),
            (Subject::Open(file), None) => sys::fremovexattr(file, name),
            (Subject::Named(path, _), Some(value)) => sys::lsetxattr(path, name, value, flags),
            (Subject::Named(path, _), None) => sys::lremovexattr(path, name),
        };
        match ESSENTIAL.iter().any(|prefix| name.starts_with(prefix)) {
            true => Ok(result?),
            false => Ok(()),
        }
    }
}

/// Tries a small buffer first. `None` if there is no such thing.
fn sized(read: impl Fn(&mut [u8]) -> rustix::io::Result<usize>) -> Result<Option<Vec<u8>>> {
    let read_into = |buffer: &mut [u8]| read(buffer).map(|size| buffer[..size].to_vec());
    let whole = match read_into(&mut [0; USUAL_BYTES]) {
        Err(Errno::RANGE) => read_into(&mut vec![0; MAX_BYTES]),
        small => small,
    };
    match whole {
        Ok(bytes) => Ok(Some(bytes)),
        Err(Errno::NODATA | Errno::NOTSUP | Errno::NOENT) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

impl Attributes {
    pub fn read(subject: &Subject, status: &Status) -> Result<Self> {
        let mut extended = Vec::new();
        for name in subject.names()? {
            extended.extend(subject.get(&name)?.map(|value| (name, value)));
        }
        Ok(Attributes {
            owner: status.owner,
            group: status.group,
            mode: status.mode,
            modified: status.modified,
            extended,
        })
    }

    /// Leaves what the present user may set without privileges.
    pub fn make_own(&mut self) {
        self.owner = nix::unistd::geteuid().as_raw();
        self.group = nix::unistd::getegid().as_raw();
        self.extended.retain(|(name, _)| name.starts_with(b"user."));
    }

    /// The owner comes first, because changing it clears the setuid bit and the capabilities. No pod may be able to reach `subject`.
    pub fn apply(&self, subject: &Subject) -> Result<()> {
        let owner = Some(self.owner);
        let group = Some(self.group);
        match subject {
            Subject::Open(file) => fchown(file, owner, group)?,
            Subject::Named(path, _) => lchown(path, owner, group)?,
        }
        // A new file inherits the default access control list of its directory.
        for name in subject.names()? {
            if !self.extended.iter().any(|(wanted, _)| *wanted == name) {
                subject.set(&name, None)?;
            }
        }
        for (name, value) in &self.extended {
            subject.set(name, Some(value))?;
        }
        let time = Timespec {
            tv_sec: self.modified.div_euclid(NANOSECONDS) as i64,
            tv_nsec: self.modified.rem_euclid(NANOSECONDS) as _,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        let mode = Permissions::from_mode(self.mode);
        match subject {
            Subject::Open(file) => {
                file.set_permissions(mode)?;
                sys::futimens(file, &times)?;
            }
            Subject::Named(path, kind) => {
                if *kind != Kind::Symlink {
                    fs::set_permissions(path, mode)?;
                }
                sys::utimensat(sys::CWD, path, &times, sys::AtFlags::SYMLINK_NOFOLLOW)?;
            }
        }
        Ok(())
    }
}
