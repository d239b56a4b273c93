//! Reads the list of a copy's files, and checks that it describes a tree.

use super::chunks::{self, Fetcher};
use crate::failure::{Failure, Result};
use crate::format::{Entry, Extent, Root, twin};
use crate::tree::{Kind, MAX_DEPTH, NANOSECONDS};
use prost::Message;
use quorate_proto::packs::PackId;
use quorate_proto::v1::{Code, Problem};
use std::ffi::CString;

/// Each level has at most a tenth of the bytes of the one below it.
const MAX_LEVELS: u32 = 16;
/// So much of a level is fetched at a time.
const BATCH_BYTES: usize = 4 << 20;
const MAX_BATCH: usize = 4096;
/// The entry of a file of eight terabytes is smaller.
const MAX_ENTRY_BYTES: usize = 512 << 20;
/// An extent is within these, even with the fields of a later release.
const MIN_EXTENT_BYTES: usize = 16;
const MAX_EXTENT_BYTES: usize = 1 << 10;
/// Linux has 64 KiB for the names of a file's extended attributes.
const MAX_EXTENDED: usize = 1 << 15;
/// A smaller entry takes little memory, whatever it has.
const UNCOUNTED_BYTES: usize = 64 << 10;
const MAX_DELIMITER_BYTES: usize = 10;

/// The repeated fields of an [`Entry`], which are counted without taking memory.
#[derive(Message)]
struct Counts {
    #[prost(message, repeated, tag = "9")]
    extended: Vec<()>,
    #[prost(message, repeated, tag = "13")]
    extents: Vec<()>,
}

/// The messages of one level.
struct Level<'a> {
    fetcher: &'a Fetcher<'a>,
    extents: Extents<'a>,
    buffer: Vec<u8>,
    position: usize,
}

enum Extents<'a> {
    Root(Option<Extent>),
    Level(Box<Level<'a>>),
}

impl<'a> Level<'a> {
    fn new(fetcher: &'a Fetcher<'a>, extents: Extents<'a>) -> Self {
        Level {
            fetcher,
            extents,
            buffer: Vec::new(),
            position: 0,
        }
    }

    fn next<M>(&mut self, max_bytes: usize, decode: fn(&[u8]) -> Option<M>) -> Result<Option<M>> {
        let mut rest = self.fill(MAX_DELIMITER_BYTES)?;
        let before = rest.len();
        if before == 0 {
            return Ok(None);
        }
        let length = prost::decode_length_delimiter(&mut rest).ok();
        let length = length.filter(|it| *it <= max_bytes).ok_or_else(invalid)?;
        self.position += before - rest.len();
        let encoded = self.fill(length)?.get(..length);
        let message = encoded.and_then(decode).ok_or_else(invalid)?;
        self.position += length;
        Ok(Some(message))
    }

    /// Returns what is unread, which is less than `wanted` only at the end.
    fn fill(&mut self, wanted: usize) -> Result<&[u8]> {
        while self.buffer.len() - self.position < wanted {
            let batch = self.next_batch()?;
            if batch.is_empty() {
                break;
            }
            self.buffer.drain(..self.position);
            self.position = 0;
            self.fetch(&batch)?;
        }
        Ok(&self.buffer[self.position..])
    }

    fn next_batch(&mut self) -> Result<Vec<Extent>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES && batch.len() < MAX_BATCH {
            let next = match &mut self.extents {
                Extents::Root(only) => only.take(),
                Extents::Level(above) => above.next(MAX_EXTENT_BYTES, decode_extent)?,
            };
            let Some(extent) = next else {
                break;
            };
            bytes += extent.size.max(extent.length) as usize;
            batch.push(extent);
        }
        Ok(batch)
    }

    fn fetch(&mut self, batch: &[Extent]) -> Result<()> {
        let frames = self.fetcher.frames(batch)?;
        let lost = batch
            .iter()
            .zip(&frames)
            .filter(|(_, frame)| frame.is_none());
        let twins = Vec::from_iter(lost.map(|(it, _)| Extent {
            pack: twin(PackId(it.pack)).0,
            ..*it
        }));
        let mut from_twins = self.fetcher.frames(&twins)?.into_iter();
        for (extent, frame) in batch.iter().zip(frames) {
            let frame = frame.or_else(|| from_twins.next()?);
            let content = frame.and_then(|frame| chunks::content(extent, &frame));
            let content = content.ok_or_else(|| {
                damaged("both of the packs that have a part of it are missing or damaged")
            })?;
            self.buffer.extend(content);
        }
        Ok(())
    }
}

pub struct Entries<'a> {
    level: Level<'a>,
    /// The last entry's.
    path: Vec<CString>,
    /// The greatest depth that the next entry may have.
    max_depth: usize,
}

impl<'a> Entries<'a> {
    pub fn open(fetcher: &'a Fetcher<'a>, root: &[u8]) -> Result<Self> {
        let root = Root::decode(root)
            .ok()
            .filter(|it| it.levels <= MAX_LEVELS)
            .ok_or_else(invalid)?;
        let mut level = Level::new(fetcher, Extents::Root(Some(root.extent)));
        for _ in 0..root.levels {
            level = Level::new(fetcher, Extents::Level(Box::new(level)));
        }
        Ok(Entries {
            level,
            path: Vec::new(),
            max_depth: 0,
        })
    }

    pub fn next(&mut self) -> Result<Option<(&[CString], Entry)>> {
        let is_first = self.max_depth == 0;
        let Some(entry) = self.level.next(MAX_ENTRY_BYTES, decode_entry)? else {
            return if is_first { Err(invalid()) } else { Ok(None) };
        };
        let depth = entry.depth as usize;
        let is_directory = entry.kind() == Kind::Directory;
        let fits = match depth {
            0 => is_first && is_directory,
            _ => depth <= self.max_depth.min(MAX_DEPTH + 1),
        };
        if !fits || !is_valid(&entry) {
            return Err(invalid());
        }
        if let Some(parents) = depth.checked_sub(1) {
            let name = name(&entry.name)
                .filter(|name| self.path.get(parents).is_none_or(|before| before < name));
            self.path.truncate(parents);
            self.path.push(name.ok_or_else(invalid)?);
        }
        self.max_depth = depth + usize::from(is_directory);
        Ok(Some((&self.path, entry)))
    }
}

/// Levels of empty chunks could be read for ever, and yield nothing.
fn decode_extent(encoded: &[u8]) -> Option<Extent> {
    Extent::decode(encoded).ok().filter(|it| it.size > 0)
}

/// An empty field has two bytes, and would take many times as much memory.
fn decode_entry(encoded: &[u8]) -> Option<Entry> {
    if encoded.len() > UNCOUNTED_BYTES {
        let Counts { extended, extents } = Counts::decode(encoded).ok()?;
        if extended.len() > MAX_EXTENDED || extents.len() > encoded.len() / MIN_EXTENT_BYTES {
            return None;
        }
    }
    Entry::decode(encoded).ok()
}

fn name(bytes: &[u8]) -> Option<CString> {
    let is_plain = !matches!(bytes, b"" | b"." | b"..") && !bytes.contains(&b'/');
    CString::new(bytes).ok().filter(|_| is_plain)
}

fn is_valid(entry: &Entry) -> bool {
    let after = |end: u64, it: &Extent| {
        end.checked_add(it.gap)?
            .checked_add(it.size.into())
            .filter(|_| it.size > 0)
    };
    let end = entry.extents.iter().try_fold(0, after);
    Kind::try_from(entry.kind).is_ok_and(|kind| kind == Kind::File || entry.size == 0)
        && end.is_some_and(|end| end <= entry.size)
        && i64::try_from(entry.size).is_ok()
        && entry.mode <= 0o7777
        && i128::from(entry.modified_nanoseconds) < NANOSECONDS
}

fn invalid() -> Failure {
    damaged("it is invalid, or from a later release")
}

fn damaged(cause: &str) -> Failure {
    Problem::new(
        Code::BackupDamaged,
        "the list of the volume's files cannot be read",
    )
    .because(cause)
    .next("choose another restore point: quorate backups list --from LOCATION")
    .into()
}
