//! Stores the list of a copy's files. Its chunks are small, so that a changed file costs few others their entries.

use super::index::{ChunkId, Purpose};
use super::listings::{FolderId, Known, Listings, append};
use super::store::{Draft, Store};
use crate::failure::{Limit, Result};
use crate::format::{Entry, Extent, Root};
use fastcdc::v2020::FastCDC;
use prost::Message;
use quorate_proto::packs::PackId;
use quorate_proto::v1::Problem;
use std::collections::{BTreeMap, BTreeSet, HashSet};

const SMALLEST: usize = 512;
const AVERAGE: usize = 2 << 10;
const LARGEST: usize = 8 << 10;
/// So much is encoded before it is cut.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Default)]
pub struct List {
    pub root: Root,
    /// The bytes of each pack that the copy needs.
    pub used: BTreeMap<PackId, u64>,
    /// The packs that have the list itself.
    pub own_packs: BTreeSet<PackId>,
    pub folders: HashSet<FolderId>,
    pub bytes: u64,
}

/// All chunks of the files must be in complete packs.
pub fn store(top: &Known, listings: &Listings, store: &Store, limit: &Limit) -> Result<List> {
    let mut writer = Writer {
        store,
        listings,
        limit,
        list: List::default(),
        draft: Draft::of_list(),
        encoded: Vec::new(),
        chunks: Vec::new(),
    };
    writer.entry(top.clone(), 0)?;
    loop {
        let extents = writer.end_level()?;
        if let [only] = extents[..] {
            writer.list.root.extent = only;
            store.send(&mut writer.draft)?;
            return Ok(writer.list);
        }
        writer.list.root.levels += 1;
        extents.iter().try_for_each(|extent| writer.push(extent))?;
    }
}

struct Writer<'a> {
    store: &'a Store<'a>,
    listings: &'a Listings,
    limit: &'a Limit,
    list: List,
    draft: Draft,
    /// The part of the present level that is not cut yet.
    encoded: Vec<u8>,
    /// Those of the present level, with their sizes.
    chunks: Vec<(ChunkId, u32)>,
}

impl Writer<'_> {
    fn entry(&mut self, known: Known, depth: u32) -> Result<()> {
        self.limit.check()?;
        // A pass without a pause can meet a directory twice, if it is moved meanwhile.
        if known.folder.is_some_and(|it| !self.list.folders.insert(it)) {
            return Ok(());
        }
        let mut entry = Entry {
            depth,
            ..known.entry
        };
        let mut end = 0;
        for piece in &known.pieces {
            let extent = self.extent(piece.id(), piece.size)?;
            entry.extents.push(Extent {
                gap: piece.offset - end,
                ..extent
            });
            end = piece.end();
        }
        self.list.bytes += entry.disk_bytes();
        self.push(&entry)?;
        let mut children = known
            .folder
            .map(|it| self.listings.get(it))
            .unwrap_or_default();
        children.try_for_each(|child| self.entry(child?, depth + 1))
    }

    fn extent(&mut self, id: ChunkId, size: u32) -> Result<Extent> {
        let extent = self.store.extent(id, size);
        let extent =
            extent.ok_or_else(|| Problem::internal("a chunk of the backup is in no pack"))?;
        *self.list.used.entry(PackId(extent.pack)).or_default() += u64::from(extent.length);
        Ok(extent)
    }

    fn push(&mut self, message: &impl Message) -> Result<()> {
        append(&mut self.encoded, message);
        match self.encoded.len() >= BUFFER_BYTES {
            true => self.cut(LARGEST),
            false => Ok(()),
        }
    }

    /// Leaves the chunks that begin in the last `reserve` bytes, because more content could move their ends.
    fn cut(&mut self, reserve: usize) -> Result<()> {
        let mut done = 0;
        let chunks = FastCDC::new(&self.encoded, SMALLEST, AVERAGE, LARGEST);
        for chunk in chunks.take_while(|it| it.offset + reserve < self.encoded.len()) {
            done = chunk.offset + chunk.length;
            let content = &self.encoded[chunk.offset..done];
            let id = self.store.key.id(Purpose::List, content);
            if self.store.reserve(id) {
                self.store.add_to(&mut self.draft, id, content)?;
            }
            self.chunks.push((id, content.len() as u32));
        }
        self.encoded.drain(..done);
        Ok(())
    }

    fn end_level(&mut self) -> Result<Vec<Extent>> {
        self.cut(0)?;
        self.store.place(&mut self.draft);
        let chunks = std::mem::take(&mut self.chunks).into_iter();
        let extents: Vec<_> = chunks
            .map(|(id, size)| self.extent(id, size))
            .collect::<Result<_>>()?;
        self.list
            .own_packs
            .extend(extents.iter().map(|it| PackId(it.pack)));
        Ok(extents)
    }
}
