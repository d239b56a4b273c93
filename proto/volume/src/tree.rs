//! Reads a tree in which a pod can swap any part for a link at any time. Every step starts from an open directory, follows no link and
//! crosses no mount.

use super::failure::Result;
use quorate_proto::v1::{Code, Problem};
use rustix::fs::{self as sys, AtFlags, FileType, Mode, OFlags, SeekFrom, StatxFlags};
use rustix::io::Errno;
use std::ffi::{CStr, CString};
use std::fs::File;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::path::Path;

/// A copy keeps two directories open for each level, and a few calls on the stack.
pub const MAX_DEPTH: usize = 128;
pub const NANOSECONDS: i128 = 1_000_000_000;
const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// Backups store the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration, strum_macros::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Kind {
    File = 0,
    Directory = 1,
    Symlink = 2,
    Fifo = 3,
}

/// A path with all that is below it. The default is the whole tree.
#[derive(Clone, Debug, Default)]
pub struct Selection(Vec<Vec<u8>>);

impl Selection {
    pub fn new(path: &[u8]) -> Self {
        let names = path.split(|byte| *byte == b'/').filter(|it| !it.is_empty());
        Selection(names.map(<[u8]>::to_vec).collect())
    }

    pub fn has(&self, path: &[CString]) -> bool {
        path.len() >= self.0.len() && self.needs(path)
    }

    /// Whether the path is selected, or leads to what is.
    pub fn needs(&self, path: &[CString]) -> bool {
        self.0
            .iter()
            .zip(path)
            .all(|(own, name)| own == name.as_bytes())
    }
}

pub fn joined(path: &[CString]) -> Vec<u8> {
    Vec::from_iter(path.iter().map(|name| name.as_bytes())).join(&b'/')
}

/// The device and the inode.
pub type Identity = (u64, u64);

/// What is known of a file without reading it. Times are nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub kind: Kind,
    pub identity: Identity,
    pub size: u64,
    pub allocated: u64,
    pub modified: i128,
    pub changed: i128,
    pub links: u32,
    pub owner: u32,
    pub group: u32,
    pub mode: u32,
    mount: u64,
}

impl Status {
    /// Whether it has other names.
    pub fn is_linked(&self) -> bool {
        self.links > 1 && self.kind != Kind::Directory
    }

    /// The allocation is left out, because it changes when the kernel writes a file back.
    pub fn stamp(&self) -> Stamp {
        Stamp {
            kind: self.kind,
            identity: self.identity,
            size: self.size,
            // Only equality matters.
            times: [self.modified as i64, self.changed as i64],
        }
    }
}

/// It differs after a change, unless that came within one tick of the clock or through a mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub kind: Kind,
    pub identity: Identity,
    size: u64,
    times: [i64; 2],
}

/// `None` for a socket or a device, and if it is gone. An empty name means `at` itself.
fn status_at(at: impl AsFd, name: &CStr) -> Result<Option<Status>> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT | AtFlags::EMPTY_PATH;
    let wanted = StatxFlags::BASIC_STATS | StatxFlags::MNT_ID;
    let Some(found) = unless_gone(sys::statx(at, name, flags, wanted))? else {
        return Ok(None);
    };
    let kinds = [
        (FileType::RegularFile, Kind::File),
        (FileType::Directory, Kind::Directory),
        (FileType::Symlink, Kind::Symlink),
        (FileType::Fifo, Kind::Fifo),
    ];
    let file_type = FileType::from_raw_mode(found.stx_mode.into());
    let kind = kinds.into_iter().find(|(it, _)| *it == file_type);
    let time =
        |it: sys::StatxTimestamp| i128::from(it.tv_sec) * NANOSECONDS + i128::from(it.tv_nsec);
    let device = sys::makedev(found.stx_dev_major, found.stx_dev_minor);
    let knows_mount = found.stx_mask & StatxFlags::MNT_ID.bits() != 0;
    Ok(kind.map(|(_, kind)| Status {
        kind,
        identity: (device, found.stx_ino),
        size: found.stx_size,
        allocated: found.stx_blocks.saturating_mul(512),
        modified: time(found.stx_mtime),
        changed: time(found.stx_ctime),
        links: found.stx_nlink,
        owner: found.stx_uid,
        group: found.stx_gid,
        mode: u32::from(found.stx_mode) & 0o7777,
        mount: if knows_mount {
            found.stx_mnt_id
        } else {
            device
        },
    }))
}

pub fn status_of(file: &File) -> Result<Status> {
    Ok(status_at(file, c"")?.ok_or(Errno::NOENT)?)
}

/// `None` if the name is gone, or means another kind of file now.
pub fn unless_gone<T>(result: rustix::io::Result<T>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

/// An open directory.
pub struct Folder {
    pub file: File,
    /// From when it was opened.
    pub status: Status,
    depth: usize,
}

impl Folder {
    /// Follows links, because an administrator has chosen the path.
    pub fn top(path: &Path) -> Result<Folder> {
        Folder::new(sys::open(path, FOLDER, Mode::empty())?.into(), 0)
    }

    fn new(file: File, depth: usize) -> Result<Folder> {
        let status = status_of(&file)?;
        Ok(Folder {
            file,
            status,
            depth,
        })
    }

    /// The same directory with its present status.
    pub fn again(&self) -> Result<Folder> {
        Folder::new(self.file.try_clone()?, self.depth)
    }

    /// Reads them as they are needed, so that a large directory takes no memory.
    pub fn unsorted_names(&self) -> Result<impl Iterator<Item = Result<CString>> + use<>> {
        let entries = sys::Dir::read_from(&self.file)?;
        let entries = entries.map_while(|entry| unless_gone(entry).transpose());
        let names = entries.map(|entry| Result::Ok(entry?.file_name().to_owned()));
        Ok(names.filter(|name| {
            !name
                .as_ref()
                .is_ok_and(|it| [c".", c".."].contains(&it.as_c_str()))
        }))
    }

    /// Sorted.
    pub fn names(&self) -> Result<Vec<CString>> {
        let mut names = self.unsorted_names()?.collect::<Result<Vec<_>>>()?;
        names.sort_unstable();
        // A name that is replaced during the listing can appear twice.
        names.dedup();
        Ok(names)
    }

    /// `None` for what is gone or is left out: a socket, a device or a mount point.
    pub fn status(&self, name: &CStr) -> Result<Option<Status>> {
        Ok(status_at(&self.file, name)?.filter(|it| it.mount == self.status.mount))
    }

    pub fn folder(&self, name: &CStr) -> Result<Option<Folder>> {
        if self.depth >= MAX_DEPTH {
            let what =
                format!("the volume has directories that are nested more than {MAX_DEPTH} deep");
            let problem = Problem::new(Code::File, what);
            return Err(problem.next("move or delete the deepest ones").into());
        }
        let opened = sys::openat(&self.file, name, FOLDER | OFlags::NOFOLLOW, Mode::empty());
        let Some(opened) = unless_gone(opened)? else {
            return Ok(None);
        };
        let folder = Folder::new(opened.into(), self.depth + 1)?;
        Ok(Some(folder).filter(|it| it.status.mount == self.status.mount))
    }

    /// Opens a regular file for reading. Its kind is checked first, because opening a device can have effects.
    pub fn read(&self, name: &CStr) -> Result<Option<(File, Status)>> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Some(handle) = unless_gone(sys::openat(&self.file, name, flags, Mode::empty()))? else {
            return Ok(None);
        };
        let is_plain = |it: &Status| it.kind == Kind::File && it.mount == self.status.mount;
        let Some(status) = status_at(&handle, c"")?.filter(is_plain) else {
            return Ok(None);
        };
        let path = format!("/proc/self/fd/{}", handle.as_raw_fd());
        let file = sys::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Some((file.into(), status)))
    }

    pub fn link_target(&self, name: &CStr) -> Result<Option<CString>> {
        match sys::readlinkat(&self.file, name, Vec::new()) {
            Err(Errno::INVAL) => Ok(None),
            read => unless_gone(read),
        }
    }

    /// Opens a file for reading and writing. With `is_new` it must not exist.
    pub fn write(&self, name: &CStr, is_new: bool) -> Result<File> {
        let mut flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        flags.set(OFlags::CREATE | OFlags::EXCL, is_new);
        Ok(sys::openat(&self.file, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// Makes a file on this file system that has no name, and is deleted when it is closed.
    pub fn make_nameless(&self) -> Result<File> {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        Ok(sys::openat(&self.file, c".", flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    pub fn make_folder(&self, name: &CStr) -> Result<Folder> {
        sys::mkdirat(&self.file, name, Mode::RWXU)?;
        Ok(self.folder(name)?.ok_or(Errno::NOENT)?)
    }

    pub fn make_fifo(&self, name: &CStr) -> Result<()> {
        let mode = Mode::RUSR | Mode::WUSR;
        Ok(sys::mknodat(&self.file, name, FileType::Fifo, mode, 0)?)
    }

    /// Gives the file at `path` below this directory another name in `to`.
    pub fn link(&self, path: &[CString], to: &Folder, name: &CStr) -> Result<()> {
        let (last, parents) = path.split_last().ok_or(Errno::NOENT)?;
        let mut folder = self.again()?;
        for parent in parents {
            folder = folder.folder(parent)?.ok_or(Errno::NOENT)?;
        }
        Ok(sys::linkat(
            &folder.file,
            last,
            &to.file,
            name,
            AtFlags::empty(),
        )?)
    }
}

/// The first part of `within` that is not a hole. On the usual file systems, this waits for a write that is under way.
pub fn next_data(file: &File, within: Range<u64>) -> Result<Option<Range<u64>>> {
    if within.is_empty() {
        return Ok(None);
    }
    let seek = |to| match sys::seek(file, to) {
        Ok(offset) => Ok(Some(offset)),
        Err(Errno::NXIO) => Ok(None),
        Err(errno) => Err(errno),
    };
    let Some(start) = seek(SeekFrom::Data(within.start))?.filter(|it| *it < within.end) else {
        return Ok(None);
    };
    // The file may have changed between the two calls.
    let end = seek(SeekFrom::Hole(start))?.filter(|end| *end > start);
    Ok(Some(start..end.unwrap_or(within.end).min(within.end)))
}
