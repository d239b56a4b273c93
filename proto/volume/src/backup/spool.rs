//! Holds what has changed while the pods are paused, so that the pause waits neither for compression nor for the network.
//!
//! Its files have no names, so nothing is left of them when the process dies.

use super::index::ChunkId;
use super::listings::{FolderId, Known};
use crate::failure::{Result, Spend};
use crate::tree::Folder;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use rayon::prelude::*;
use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// A smaller file is read faster than it is cloned.
const MIN_CLONED_BYTES: u64 = 8 << 20;
/// Each clone is an open file.
const MAX_CLONES: usize = 512;

/// Where new chunks are set aside.
pub struct Scratch<'a> {
    pub folder: Folder,
    pub spend: Spend<'a>,
}

/// Gives up the clones of a backup from another thread. Each block that a pod rewrites while a clone has it takes more of the disk.
pub struct Valve {
    /// `None` once it has been opened.
    clones: Mutex<Option<Vec<Weak<File>>>>,
}

impl Valve {
    fn closed() -> Self {
        Valve {
            clones: Mutex::new(Some(Vec::new())),
        }
    }

    /// Empties the clones that exist, and prevents others.
    pub fn open(&self) -> Result<()> {
        let clones = lock(&self.clones).take().unwrap_or_default();
        Ok(clones
            .iter()
            .filter_map(Weak::upgrade)
            .try_for_each(|it| it.set_len(0))?)
    }

    fn admit(&self, clone: File) -> Option<Arc<File>> {
        let clone = Arc::new(clone);
        lock(&self.clones).as_mut()?.push(Arc::downgrade(&clone));
        Some(clone)
    }
}

/// A file as it was during the pause. It shares its blocks with the original.
pub struct Clone {
    pub file: Arc<File>,
    /// It has no pieces yet.
    pub known: Known,
}

pub type Clones = HashMap<FolderId, HashMap<Vec<u8>, Clone>>;

#[derive(Default)]
struct Chunks {
    file: Option<Arc<File>>,
    /// Each with its offset and its size.
    waiting: Vec<(ChunkId, u64, usize)>,
    bytes: u64,
}

pub struct Spool<'a> {
    scratch: Scratch<'a>,
    chunks: Mutex<Chunks>,
    clones: Mutex<Clones>,
    can_clone: AtomicBool,
    pub valve: Arc<Valve>,
}

impl<'a> Spool<'a> {
    pub fn new(scratch: Scratch<'a>) -> Self {
        Spool {
            scratch,
            chunks: Mutex::default(),
            clones: Mutex::default(),
            can_clone: AtomicBool::new(true),
            valve: Arc::new(Valve::closed()),
        }
    }

    /// Sets the chunk aside if `reserve` says that it is new. A chunk that does not fit is not reserved.
    pub fn add(&self, id: ChunkId, content: &[u8], reserve: impl FnOnce() -> bool) -> Result<()> {
        (self.scratch.spend)(content.len() as u64)?;
        let mut chunks = lock(&self.chunks);
        let file = match &chunks.file {
            Some(file) => Arc::clone(file),
            None => Arc::clone(
                chunks
                    .file
                    .insert(Arc::new(self.scratch.folder.make_nameless()?)),
            ),
        };
        let offset = chunks.bytes;
        chunks.bytes += content.len() as u64;
        drop(chunks);
        file.write_all_at(content, offset)?;
        if reserve() {
            lock(&self.chunks).waiting.push((id, offset, content.len()));
        }
        Ok(())
    }

    /// Empties the spool of chunks, on the present pool's threads.
    pub fn drain(&self, each: impl Fn(ChunkId, &[u8]) -> Result<()> + Sync) -> Result<()> {
        let Chunks { file, waiting, .. } = std::mem::take(&mut *lock(&self.chunks));
        let Some(file) = file else {
            return Ok(());
        };
        let read = |buffer: &mut Vec<u8>, (id, offset, size)| {
            buffer.resize(size, 0);
            file.read_exact_at(buffer, offset)?;
            each(id, buffer)
        };
        waiting.into_par_iter().try_for_each_init(Vec::new, read)
    }

    /// `None` unless that is faster than reading the file, as it is on XFS and Btrfs.
    pub fn clone_of(&self, folder: &Folder, original: &File, size: u64) -> Option<Arc<File>> {
        let count = || lock(&self.clones).values().map(HashMap::len).sum::<usize>();
        if size < MIN_CLONED_BYTES
            || !self.can_clone.load(Ordering::Relaxed)
            || count() >= MAX_CLONES
        {
            return None;
        }
        let file = folder.make_nameless().ok();
        let clone = file.filter(|file| rustix::fs::ioctl_ficlone(file, original).is_ok());
        let clone = clone.and_then(|it| self.valve.admit(it));
        self.can_clone.store(clone.is_some(), Ordering::Relaxed);
        clone
    }

    /// Call it after reading a clone.
    pub fn check_clones(&self) -> Result<()> {
        if lock(&self.valve.clones).is_some() {
            return Ok(());
        }
        let what =
            "the volume's disk has no room for what the pods change while their backup is sent";
        Err(Problem::new(Code::VolumeNoRoom, what)
            .next("free some space on that disk, or enlarge it")
            .into())
    }

    pub fn add_clone(&self, folder: FolderId, clone: Clone) {
        let name = clone.known.entry.name.clone();
        lock(&self.clones)
            .entry(folder)
            .or_default()
            .insert(name, clone);
    }

    pub fn take_clones(&self) -> Clones {
        std::mem::take(&mut lock(&self.clones))
    }
}
