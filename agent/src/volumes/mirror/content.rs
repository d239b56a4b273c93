//! Makes the content of a file equal to that of another, on several threads.

use crate::volumes::attributes::{Attributes, Subject};
use crate::volumes::failure::{Failure, Limit, Result};
use crate::volumes::room::Room;
use crate::volumes::tree::next_data;
use rustix::fs::{FallocateFlags, copy_file_range, fallocate};
use rustix::io::Errno;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};

/// The part of a file that a thread takes at a time.
const PART_BYTES: u64 = 32 << 20;
/// The most that the kernel copies between two checks of the limit.
const KERNEL_BYTES: u64 = 4 << 20;
/// Two of these fit into a processor's cache. A smaller file is not worth handing to another thread.
const BUFFER_BYTES: usize = 128 << 10;
/// The unit in which content is rewritten.
const BLOCK_BYTES: usize = 4096;
/// More threads would take processors from the node's other pods, and gain little memory bandwidth.
const MAX_THREADS: usize = 4;
/// Each waiting part keeps two files open.
const QUEUE: usize = 16;

pub struct Pair {
    pub source: File,
    pub target: File,
    pub size: u64,
    pub attributes: Attributes,
    /// The target is empty.
    pub is_new: bool,
}

type Part = (Arc<Pair>, Range<u64>);

pub struct Copier<'a> {
    queue: SyncSender<Part>,
    own: Worker<'a>,
}

/// Returns when everything that `walk` has asked for is copied. With `syncs`, large files reach the disk part by part, so that no other
/// writer has to wait behind gigabytes.
pub fn with_copier<'a, T>(
    room: &'a Room,
    limit: &'a Limit,
    syncs: bool,
    walk: impl FnOnce(Copier<'a>) -> Result<T>,
) -> Result<T> {
    let worker = || Worker {
        room,
        limit,
        syncs,
        wanted: vec![0; BUFFER_BYTES],
        present: vec![0; BUFFER_BYTES],
    };
    let (queue, parts) = sync_channel(QUEUE);
    // The first worker that fails takes the receiver away, which ends the others and the walk.
    let parts = Mutex::new(Some(parts));
    let count = std::thread::available_parallelism().map_or(1, |it| it.get().min(MAX_THREADS));
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..count).map(|_| scope.spawn(|| worker().serve(&parts))));
        let own = worker();
        let walked = walk(Copier { queue, own });
        for thread in threads {
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        walked
    })
}

impl Copier<'_> {
    pub fn copy(&mut self, pair: Pair) -> Result<()> {
        let size = pair.size;
        pair.target.set_len(size)?;
        let pair = Arc::new(pair);
        if size <= BUFFER_BYTES as u64 {
            return self.own.part((pair, 0..size));
        }
        let mut start = 0;
        while start < size {
            // A hole of any size belongs to the part that follows it.
            let data = next_data(&pair.source, start..size)?;
            let end = data.map_or(size, |it| it.start.saturating_add(PART_BYTES).min(size));
            let sent = self.queue.send((Arc::clone(&pair), start..end));
            sent.map_err(|_| Failure::Stopped)?;
            start = end;
        }
        finish(pair)
    }
}

/// The last thread that holds the files sets the attributes, which a write would change again.
fn finish(pair: Arc<Pair>) -> Result<()> {
    match Arc::into_inner(pair) {
        Some(pair) => pair.attributes.apply(&Subject::Open(&pair.target)),
        None => Ok(()),
    }
}

struct Worker<'a> {
    room: &'a Room,
    limit: &'a Limit,
    syncs: bool,
    wanted: Vec<u8>,
    present: Vec<u8>,
}

impl Worker<'_> {
    fn serve(mut self, parts: &Mutex<Option<Receiver<Part>>>) -> Result<()> {
        let next = || parts.lock().ok()?.as_ref()?.recv().ok();
        while let Some(part) = next() {
            if let Err(failure) = self.part(part) {
                drop(parts.lock().map(|mut parts| parts.take()));
                return Err(failure);
            }
        }
        Ok(())
    }

    fn part(&mut self, (pair, range): Part) -> Result<()> {
        let mut at = range.start;
        while at < range.end {
            let data = next_data(&pair.source, at..range.end)?.unwrap_or(range.end..range.end);
            if !pair.is_new {
                self.clear(&pair.target, at..data.start)?;
            }
            let copied_to = match pair.is_new {
                true => self.copy_in_kernel(&pair, data.clone())?,
                false => data.start,
            };
            self.rewrite(&pair, copied_to..data.end)?;
            at = data.end;
        }
        if self.syncs && range.end - range.start >= PART_BYTES {
            pair.target.sync_data()?;
        }
        finish(pair)
    }

    /// Shares the blocks if the file system can. Returns how far it got, which is not far between two kinds of file systems.
    fn copy_in_kernel(&self, pair: &Pair, range: Range<u64>) -> Result<u64> {
        let mut from = range.start;
        let mut to = range.start;
        while from < range.end {
            let length = (range.end - from).min(KERNEL_BYTES);
            self.limit.check()?;
            self.room.spend(length)?;
            let source = &pair.source;
            let target = &pair.target;
            match copy_file_range(
                source,
                Some(&mut from),
                target,
                Some(&mut to),
                length as usize,
            ) {
                Ok(0) | Err(Errno::XDEV | Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(from)
    }

    /// Writes the blocks that differ.
    fn rewrite(&mut self, pair: &Pair, range: Range<u64>) -> Result<()> {
        for at in range.clone().step_by(BUFFER_BYTES) {
            self.limit.check()?;
            let length = (range.end - at).min(BUFFER_BYTES as u64) as usize;
            let wanted = &mut self.wanted[..length];
            let present = &mut self.present[..length];
            match pair.source.read_exact_at(wanted, at) {
                // It has shrunk, so the next pass copies it again.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(()),
                read => read?,
            }
            pair.target.read_exact_at(present, at)?;
            let end_of = |start: usize| length.min(start + BLOCK_BYTES);
            let differs =
                |start: usize| wanted[start..end_of(start)] != present[start..end_of(start)];
            let mut start = 0;
            while start < length {
                let mut end = start;
                while end < length && differs(end) {
                    end = end_of(end);
                }
                if end > start {
                    self.room.spend((end - start) as u64)?;
                    pair.target
                        .write_all_at(&wanted[start..end], at + start as u64)?;
                }
                start = end + BLOCK_BYTES;
            }
        }
        Ok(())
    }

    /// Makes a hole, or writes zeros on a file system that cannot.
    fn clear(&mut self, target: &File, mut range: Range<u64>) -> Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        while let Some(data) = next_data(target, range.clone())? {
            self.limit.check()?;
            let length = data.end - data.start;
            range.start = match fallocate(target, flags, data.start, length) {
                Ok(()) => data.end,
                Err(Errno::NOTSUP) => {
                    let zeros = &mut self.wanted[..length.min(BUFFER_BYTES as u64) as usize];
                    zeros.fill(0);
                    target.write_all_at(zeros, data.start)?;
                    data.start + zeros.len() as u64
                }
                Err(errno) => return Err(errno.into()),
            };
        }
        Ok(())
    }
}
