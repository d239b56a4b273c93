//! Turns the list of a copy's files into the parts of an archive, in batches whose chunks are fetched together.

use super::entries::Entries;
use crate::archive::MAX_RUNS;
use crate::archive::writer::{Member, Writer};
use crate::failure::Result;
use crate::format::{Entry, Extent};
use crate::tree::{Kind, Selection, joined};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use tar::EntryType;

/// Two batches are in memory. A larger one needs fewer requests when a file's chunks are spread over many packs.
const BATCH_BYTES: usize = 48 << 20;
/// What a step counts for besides its bytes.
const STEP_BYTES: usize = 128;

pub enum Step {
    /// Headers and padding.
    Plain(Vec<u8>),
    /// The content of a chunk without its first `skip` bytes, which are not all of them.
    Chunk {
        extent: Extent,
        skip: u32,
        path: Arc<[u8]>,
    },
    Zeros(u64),
    /// Progress for which nothing is written.
    Done(u64),
}

impl Step {
    pub fn extent(&self) -> Option<Extent> {
        match self {
            Step::Chunk { extent, .. } => Some(*extent),
            Step::Plain(_) | Step::Zeros(_) | Step::Done(_) => None,
        }
    }
}

pub struct Planner<'a> {
    /// It collects what goes between the contents of two files.
    writer: Writer<Vec<u8>>,
    steps: Vec<Step>,
    bytes: usize,
    pass_on: &'a mut dyn FnMut(Vec<Step>) -> Result<()>,
    to_skip: u64,
    /// The first path of each file that has several.
    linked: HashMap<u64, Arc<[u8]>>,
}

impl<'a> Planner<'a> {
    pub fn new(skip_bytes: u64, pass_on: &'a mut dyn FnMut(Vec<Step>) -> Result<()>) -> Self {
        Planner {
            writer: Writer { out: Vec::new() },
            steps: Vec::new(),
            bytes: 0,
            pass_on,
            to_skip: skip_bytes,
            linked: HashMap::new(),
        }
    }

    pub fn all(mut self, mut entries: Entries, selection: &Selection) -> Result<()> {
        while let Some((path, entry)) = entries.next()? {
            if selection.needs(path) {
                self.entry(joined(path).into(), &entry)?;
            }
        }
        self.writer.end()?;
        self.push_plain()?;
        (self.pass_on)(self.steps)
    }

    fn entry(&mut self, path: Arc<[u8]>, entry: &Entry) -> Result<()> {
        let in_archive = |path: &[u8]| [b"./", path].concat();
        let own = in_archive(&path);
        let first = self
            .linked
            .get(&entry.link)
            .filter(|_| entry.kind() != Kind::Directory);
        let first = first.map(|path| in_archive(path));
        if entry.link != 0 && first.is_none() {
            self.linked.insert(entry.link, Arc::clone(&path));
        }
        let (kind, link) = match (&first, entry.kind()) {
            (Some(first), _) => (EntryType::Link, &first[..]),
            (None, Kind::File) => return self.file(&own, path, entry),
            (None, Kind::Directory) => (EntryType::Directory, &[][..]),
            (None, Kind::Symlink) => (EntryType::Symlink, &entry.target[..]),
            (None, Kind::Fifo) => (EntryType::Fifo, &[][..]),
        };
        self.writer.header(Member {
            link,
            ..Member::new(kind, &own, entry.attributes())
        })?;
        self.push_plain()?;
        self.push(Step::Done(entry.disk_bytes()), 0)
    }

    fn file(&mut self, in_archive: &[u8], path: Arc<[u8]>, entry: &Entry) -> Result<()> {
        let (runs, with_holes) = runs(&entry.extents);
        let data = self
            .writer
            .file(in_archive, entry.attributes(), entry.size, &runs)?;
        self.push_plain()?;
        let mut unsent = entry.disk_bytes();
        for (position, extent) in entry.extents.iter().enumerate() {
            if position >= with_holes {
                let zeros = extent.gap - self.skip(extent.gap);
                self.push(Step::Zeros(zeros), 0)?;
            }
            let skip = self.skip(extent.size.into()) as u32;
            if skip < extent.size {
                unsent -= u64::from(extent.size - skip);
                let chunk = Step::Chunk {
                    extent: *extent,
                    skip,
                    path: Arc::clone(&path),
                };
                self.push(chunk, extent.length as usize)?;
            }
        }
        self.writer.pad(data)?;
        self.push(Step::Done(unsent), 0)
    }

    /// Returns how many of the next `bytes` of content the receiver has.
    fn skip(&mut self, bytes: u64) -> u64 {
        let skipped = self.to_skip.min(bytes);
        self.to_skip -= skipped;
        skipped
    }

    fn push_plain(&mut self) -> Result<()> {
        let plain = std::mem::take(&mut self.writer.out);
        let bytes = plain.len();
        self.push(Step::Plain(plain), bytes)
    }

    fn push(&mut self, step: Step, bytes: usize) -> Result<()> {
        self.steps.push(step);
        self.bytes += STEP_BYTES + bytes;
        if self.bytes < BATCH_BYTES {
            return Ok(());
        }
        self.bytes = 0;
        (self.pass_on)(std::mem::take(&mut self.steps))
    }
}

/// The ranges that are not holes, and how many extents keep the hole before them. An archive has room for only so many holes.
fn runs(extents: &[Extent]) -> (Vec<Range<u64>>, usize) {
    let mut runs = Vec::<Range<u64>>::new();
    let mut with_holes = 0;
    let mut end = 0;
    for extent in extents {
        let start = end + extent.gap;
        end = start + u64::from(extent.size);
        let has_room = runs.len() + 2 < MAX_RUNS;
        with_holes += usize::from(has_room);
        match runs.last_mut() {
            Some(last) if extent.gap == 0 || !has_room => last.end = end,
            Some(_) | None => runs.push(start..end),
        }
    }
    (runs, with_holes)
}
