//! Changes a tree at random. The same seed makes the same changes.

use super::model::paths;
use super::noise;
use crate::tree::NANOSECONDS;
use crate::writers;
use nix::time::{ClockId, clock_gettime};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rustix::fs::{self as sys, FallocateFlags, FileType, Mode, XattrFlags};
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// A larger tree loses entries.
const MAX_ENTRIES: usize = 30;
const MAX_PATH_BYTES: usize = 1_000;
/// No file grows far beyond this.
const MAX_OFFSET: u64 = 600_000;
const NAMES: [&[u8]; 12] = [
    b"a",
    b"a.b",
    b"a b",
    b"b",
    b"data",
    b"-rf",
    b"...",
    b"line\nbreak",
    b"\xff\xfe",
    b"back\\slash=%",
    "größe".as_bytes(),
    &[b'n'; 255],
];
const ATTRIBUTES: [&[u8]; 3] = [b"user.a", b"user.b=%25", b"user.\xff\n"];

#[derive(Clone, Copy)]
enum Edit {
    Create,
    Copy,
    MakeDirectory,
    HardLink,
    Symlink,
    Fifo,
    Overwrite,
    OverwriteAndKeepTime,
    Insert,
    Append,
    Truncate,
    PunchHole,
    Rename,
    Delete,
    Owner,
    Mode,
    Time,
    Attribute,
}

/// Each with its weight.
const EDITS: [(Edit, u32); 18] = [
    (Edit::Create, 5),
    (Edit::Copy, 1),
    (Edit::MakeDirectory, 2),
    (Edit::HardLink, 2),
    (Edit::Symlink, 1),
    (Edit::Fifo, 1),
    (Edit::Overwrite, 3),
    (Edit::OverwriteAndKeepTime, 2),
    (Edit::Insert, 2),
    (Edit::Append, 2),
    (Edit::Truncate, 2),
    (Edit::PunchHole, 2),
    (Edit::Rename, 4),
    (Edit::Delete, 1),
    (Edit::Owner, 1),
    (Edit::Mode, 1),
    (Edit::Time, 1),
    (Edit::Attribute, 2),
];

pub struct Editor {
    top: PathBuf,
    random: StdRng,
    /// When the last changes were complete.
    edited: i128,
}

impl Editor {
    pub fn new(top: &Path, seed: u64) -> Self {
        Editor {
            top: top.to_owned(),
            random: StdRng::seed_from_u64(seed),
            edited: 0,
        }
    }

    /// The files get later times than earlier calls have given them, as [`writers::Writers::none`] requires.
    pub fn edit(&mut self, count: usize) {
        wait_for_tick(self.edited);
        let mut done = 0;
        while done < count {
            let (edit, _) = EDITS.choose_weighted(&mut self.random, |it| it.1).unwrap();
            let edit = match paths(&self.top).len() > MAX_ENTRIES {
                true => Edit::Delete,
                false => *edit,
            };
            done += usize::from(self.apply(edit).is_some());
        }
        self.edited = writers::now();
    }

    /// `None` if the tree has nothing to apply it to.
    fn apply(&mut self, edit: Edit) -> Option<()> {
        match edit {
            Edit::Create => fs::write(self.new_path()?, self.bytes()).unwrap(),
            Edit::Copy => {
                let content = fs::read(self.pick(fs::FileType::is_file)?).unwrap();
                fs::write(self.new_path()?, content).unwrap();
            }
            Edit::MakeDirectory => fs::create_dir(self.new_path()?).unwrap(),
            Edit::HardLink => {
                fs::hard_link(self.pick(|it| !it.is_dir())?, self.new_path()?).unwrap();
            }
            Edit::Symlink => symlink(self.name(), self.new_path()?).unwrap(),
            Edit::Fifo => {
                sys::mknodat(sys::CWD, self.new_path()?, FileType::Fifo, Mode::RWXU, 0).unwrap();
            }
            Edit::Overwrite => {
                let (file, size) = self.open()?;
                let offset = self.offset(2 * size);
                file.write_all_at(&self.bytes(), offset).unwrap();
            }
            Edit::OverwriteAndKeepTime => {
                let (file, size) = self.open().filter(|(_, size)| *size > 0)?;
                let modified = file.metadata().unwrap().modified().unwrap();
                let offset = self.offset(size - 1);
                file.write_all_at(&[self.random.random()], offset).unwrap();
                file.set_modified(modified).unwrap();
            }
            Edit::Insert => {
                let (file, size) = self.open().filter(|(_, size)| *size < MAX_OFFSET)?;
                let offset = self.offset(size);
                let mut tail = vec![0; (size - offset) as usize];
                file.read_exact_at(&mut tail, offset).unwrap();
                let moved = [self.bytes(), tail].concat();
                file.write_all_at(&moved, offset).unwrap();
            }
            Edit::Append => {
                let (file, size) = self.open().filter(|(_, size)| *size < MAX_OFFSET)?;
                file.write_all_at(&self.bytes(), size).unwrap();
            }
            Edit::Truncate => {
                let (file, size) = self.open()?;
                file.set_len(self.offset(2 * size + 10_000)).unwrap();
            }
            Edit::PunchHole => {
                let (file, size) = self.open()?;
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                sys::fallocate(file, flags, self.offset(size), 1 + self.offset(size)).ok()?;
            }
            // It may replace the target, and fails if that does not fit.
            Edit::Rename => fs::rename(self.pick(|_| true)?, self.any_path()?).ok()?,
            Edit::Delete => {
                let path = self.pick(|_| true).filter(|it| *it != self.top)?;
                let deleted = fs::remove_file(&path);
                deleted.or_else(|_| fs::remove_dir_all(&path)).unwrap();
            }
            Edit::Owner => {
                let path = self.pick(|_| nix::unistd::geteuid().is_root())?;
                let [owner, group] = [(); 2].map(|()| self.random.random_range(0..u32::MAX));
                lchown(path, Some(owner), Some(group)).unwrap();
            }
            Edit::Mode => {
                let path = self.pick(|it| !it.is_symlink())?;
                let mode = self.random.random_range(0..=0o7777) | 0o700;
                fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
            }
            Edit::Time => {
                let file = File::open(self.pick(|it| it.is_file() || it.is_dir())?).unwrap();
                let since = Duration::from_nanos(self.random.random_range(0..1 << 61));
                let earliest = UNIX_EPOCH - Duration::from_secs(1 << 30);
                file.set_modified(earliest + since).unwrap();
            }
            Edit::Attribute => {
                let path = self.pick(|it| it.is_file() || it.is_dir())?;
                let name = *ATTRIBUTES.choose(&mut self.random)?;
                let value = noise(self.random.random(), self.offset(400) as usize);
                let removed = sys::lremovexattr(&path, name);
                let set = |_| sys::lsetxattr(&path, name, &value, XattrFlags::empty());
                removed.or_else(set).ok()?;
            }
        }
        Some(())
    }

    fn pick(&mut self, fits: impl Fn(&fs::FileType) -> bool) -> Option<PathBuf> {
        let mut all = Vec::from_iter(paths(&self.top).iter().map(|it| self.top.join(it)));
        all.retain(|path| fits(&path.symlink_metadata().unwrap().file_type()));
        all.choose(&mut self.random).cloned()
    }

    /// A regular file, with its size.
    fn open(&mut self) -> Option<(File, u64)> {
        let path = self.pick(fs::FileType::is_file)?;
        let file = File::options().read(true).write(true).open(path).unwrap();
        let size = file.metadata().unwrap().len();
        Some((file, size))
    }

    fn name(&mut self) -> &'static OsStr {
        OsStr::from_bytes(NAMES.choose(&mut self.random).unwrap())
    }

    fn any_path(&mut self) -> Option<PathBuf> {
        let path = self.pick(fs::FileType::is_dir)?.join(self.name());
        (path.as_os_str().len() < MAX_PATH_BYTES).then_some(path)
    }

    fn new_path(&mut self) -> Option<PathBuf> {
        self.any_path().filter(|it| it.symlink_metadata().is_err())
    }

    fn offset(&mut self, last: u64) -> u64 {
        self.random.random_range(0..=last.min(MAX_OFFSET))
    }

    fn bytes(&mut self) -> Vec<u8> {
        let longest = [0, 100, 4_096, 20_000, 300_000].choose(&mut self.random);
        let length = self.offset(*longest.unwrap()) as usize;
        match self.random.random_bool(0.2) {
            true => vec![self.random.random_range(0..2); length],
            false => noise(self.random.random(), length),
        }
    }
}

/// Returns once a change gives a file a later time than this one. The kernel may take that time from a clock that ticks.
pub fn wait_for_tick(time: i128) {
    let coarse = || {
        let now = clock_gettime(ClockId::CLOCK_REALTIME_COARSE).unwrap();
        i128::from(now.tv_sec()) * NANOSECONDS + i128::from(now.tv_nsec())
    };
    while coarse() <= time {
        std::thread::sleep(Duration::from_micros(500));
    }
}
