//! What the last pass has found in each directory. A listing stays encoded, because there may be millions of entries.

use super::index::ChunkId;
use crate::archive::LEVEL;
use crate::failure::Result;
use crate::format::Entry;
use bytes::Bytes;
use prost::Message;
use quorate_proto::sync::lock;
use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Mutex;

/// Stands for a directory's inode, so that its listing follows it through a rename.
pub type FolderId = u64;
/// No stamp has this value, so the next pass reads the file.
pub const UNSETTLED: u64 = 0;
/// A smaller listing is not worth the time that zstd takes to start.
const MIN_COMPRESSED_BYTES: usize = 4 << 10;

#[derive(Clone, PartialEq, Message)]
pub struct Known {
    /// It has neither its depth nor its extents.
    #[prost(message, required, tag = "1")]
    pub entry: Entry,
    /// A digest of the stamp that the file had before it was read.
    #[prost(fixed64, tag = "2")]
    pub stamp: u64,
    #[prost(message, repeated, tag = "3")]
    pub pieces: Vec<Piece>,
    #[prost(fixed64, optional, tag = "4")]
    pub folder: Option<FolderId>,
}

/// A part of a file that is one chunk.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Piece {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    #[prost(uint32, tag = "2")]
    pub size: u32,
    #[prost(fixed64, tag = "3")]
    low: u64,
    #[prost(fixed64, tag = "4")]
    high: u64,
}

impl Piece {
    pub fn new(offset: u64, size: usize, ChunkId(low, high): ChunkId) -> Self {
        Piece {
            offset,
            size: size as u32,
            low,
            high,
        }
    }

    pub fn id(&self) -> ChunkId {
        ChunkId(self.low, self.high)
    }

    pub fn end(&self) -> u64 {
        self.offset + u64::from(self.size)
    }
}

/// The entries of a directory, sorted by name.
#[derive(Clone, Default)]
pub struct Listing(pub Bytes);

impl Iterator for Listing {
    type Item = Result<Known>;

    fn next(&mut self) -> Option<Result<Known>> {
        let has_more = !self.0.is_empty();
        has_more.then(|| Ok(Known::decode_length_delimited(&mut self.0).map_err(io::Error::other)?))
    }
}

pub fn append(encoded: &mut Vec<u8>, message: &impl Message) {
    message
        .encode_length_delimited(encoded)
        .expect("a vector grows");
}

/// A listing as it stays in memory.
#[derive(Clone)]
enum Kept {
    Plain(Bytes),
    Compressed { frame: Bytes, size: usize },
}

impl Kept {
    /// A copy leaves no gap in the heap, as shrinking a vector would.
    fn new(encoded: &[u8]) -> Self {
        let size = encoded.len();
        let frame = (size >= MIN_COMPRESSED_BYTES).then(|| zstd::bulk::compress(encoded, LEVEL));
        match frame {
            Some(Ok(frame)) => Kept::Compressed {
                frame: Bytes::copy_from_slice(&frame),
                size,
            },
            Some(Err(_)) | None => Kept::Plain(Bytes::copy_from_slice(encoded)),
        }
    }

    fn listing(self) -> Listing {
        Listing(match self {
            Kept::Plain(encoded) => encoded,
            Kept::Compressed { frame, size } => zstd::bulk::decompress(&frame, size)
                .expect("this process has compressed it")
                .into(),
        })
    }
}

#[derive(Default)]
pub struct Listings(Mutex<HashMap<FolderId, Kept>>);

impl Listings {
    pub fn get(&self, folder: FolderId) -> Listing {
        let kept = lock(&self.0).get(&folder).cloned();
        kept.map(Kept::listing).unwrap_or_default()
    }

    pub fn set(&self, folder: FolderId, encoded: &[u8]) {
        let kept = Kept::new(encoded);
        lock(&self.0).insert(folder, kept);
    }

    pub fn folders(&self) -> Vec<FolderId> {
        lock(&self.0).keys().copied().collect()
    }

    pub fn retain(&self, folders: &HashSet<FolderId>) {
        lock(&self.0).retain(|folder, _| folders.contains(folder));
    }

    pub fn edit(
        &self,
        folder: FolderId,
        mut change: impl FnMut(&mut Known) -> Result<()>,
    ) -> Result<()> {
        let mut encoded = Vec::new();
        for known in self.get(folder) {
            let mut known = known?;
            change(&mut known)?;
            append(&mut encoded, &known);
        }
        self.set(folder, &encoded);
        Ok(())
    }

    /// Makes the next pass read each file that has a lost chunk.
    pub fn forget_stamps(&self, is_lost: impl Fn(ChunkId) -> bool) -> Result<()> {
        let forget = |known: &mut Known| {
            if known.pieces.iter().any(|piece| is_lost(piece.id())) {
                known.stamp = UNSETTLED;
            }
            Ok(())
        };
        self.folders()
            .into_iter()
            .try_for_each(|folder| self.edit(folder, forget))
    }

    pub fn each_chunk(&self, mut each: impl FnMut(ChunkId)) -> Result<()> {
        for known in self
            .folders()
            .into_iter()
            .flat_map(|folder| self.get(folder))
        {
            known?.pieces.iter().for_each(|piece| each(piece.id()));
        }
        Ok(())
    }
}
