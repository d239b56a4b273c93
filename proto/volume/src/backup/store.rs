//! Gathers new chunks into packs, sends those, and knows where each chunk is.

use super::cache::Cache;
use super::index::{ChunkId, Index, Key, Purpose};
use crate::archive::LEVEL;
use crate::failure::Result;
use crate::format::{Extent, MAX_PACK_BYTES, MAX_PACK_CHUNKS, PACK_BYTES, twin};
use quorate_proto::packs::PackId;
use quorate_proto::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use zstd::bulk::Compressor;

/// The location, as a node reaches it.
pub trait Site: Sync {
    /// The sealed index of a pack that was offered. It is empty if it cannot be read.
    fn index(&self, pack: PackId) -> Result<Vec<u8>>;
    /// It may return before the pack is stored. The site accepts no copy whose packs are not all stored.
    fn send(&self, pack: PackId, content: &[u8], index: Vec<u8>) -> Result<()>;
}

/// There is one for each of millions of chunks, so it names its pack by a position.
#[derive(Clone, Copy, Default)]
struct Place {
    pack: u32,
    offset: u32,
    /// It is 0 until the chunk is placed.
    length: u32,
}

#[derive(Default)]
struct Places {
    chunks: BTreeMap<ChunkId, Place>,
    packs: Vec<PackId>,
}

/// A pack that is being filled.
#[derive(Default)]
pub struct Draft {
    content: Vec<u8>,
    index: Index,
    /// It is chosen when the places of the chunks are first needed.
    id: Option<PackId>,
    compressor: Option<Compressor<'static>>,
}

impl Draft {
    pub fn of_list() -> Self {
        let mut draft = Draft::default();
        draft.index.purpose = Purpose::List;
        draft
    }

    fn push(&mut self, id: ChunkId, content: &[u8]) -> Result<()> {
        let compressor = match &mut self.compressor {
            Some(compressor) => compressor,
            None => {
                let mut compressor = Compressor::new(LEVEL)?;
                compressor.include_checksum(true)?;
                self.content.reserve(MAX_PACK_BYTES);
                self.compressor.insert(compressor)
            }
        };
        let start = self.content.len();
        self.content.extend(id.tag().to_le_bytes());
        let end = self.content.len() as u64;
        let mut rest = Cursor::new(&mut self.content);
        rest.set_position(end);
        compressor.compress_to_buffer(content, &mut rest)?;
        self.index
            .chunks
            .push((id, (self.content.len() - start) as u32));
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.content.len() >= PACK_BYTES || self.index.chunks.len() >= MAX_PACK_CHUNKS
    }

    fn has_room_for(&self, other: &Draft) -> bool {
        self.content.len() + other.content.len() <= PACK_BYTES
            && self.index.chunks.len() + other.index.chunks.len() <= MAX_PACK_CHUNKS
    }
}

pub struct Store<'a> {
    pub key: Key,
    pub cache: Cache,
    site: &'a dyn Site,
    places: Mutex<Places>,
    /// Each thread has its own, so that the chunks of a file stay together.
    drafts: Vec<Mutex<Draft>>,
    next_pack: AtomicU64,
}

impl<'a> Store<'a> {
    pub fn new(key: Key, site: &'a dyn Site, cache: Cache, threads: usize) -> Self {
        Store {
            key,
            cache,
            site,
            places: Mutex::default(),
            drafts: Vec::from_iter((0..threads).map(|_| Mutex::default())),
            next_pack: AtomicU64::new(rand::random()),
        }
    }

    /// `None` if neither the cache nor the location has a valid one.
    pub fn index_of(&self, pack: PackId) -> Result<Option<Index>> {
        if let Some(index) = Index::open(&self.cache.index(pack), &self.key, pack) {
            return Ok(Some(index));
        }
        let sealed = self.site.index(pack)?;
        self.cache.keep_index(pack, &sealed);
        Ok(Index::open(&sealed, &self.key, pack))
    }

    pub fn learn(&self, pack: PackId, index: &Index) {
        let mut places = lock(&self.places);
        let position = places.packs.len() as u32;
        places.packs.push(pack);
        let mut offset = 0;
        for (id, length) in index.chunks.iter().copied() {
            places.chunks.insert(
                id,
                Place {
                    pack: position,
                    offset,
                    length,
                },
            );
            offset += length;
        }
    }

    pub fn forget(&mut self, unwanted: &BTreeSet<PackId>) {
        let Places { chunks, packs } = &mut *lock(&self.places);
        chunks.retain(|_, place| !unwanted.contains(&packs[place.pack as usize]));
    }

    pub fn has(&self, id: ChunkId) -> bool {
        lock(&self.places).chunks.contains_key(&id)
    }

    /// Whether the chunk is new. The caller then has to add it.
    pub fn reserve(&self, id: ChunkId) -> bool {
        let chunks = &mut lock(&self.places).chunks;
        let before = chunks.len();
        chunks.entry(id).or_default();
        chunks.len() > before
    }

    /// `None` until the chunk is placed.
    pub fn extent(&self, id: ChunkId, size: u32) -> Option<Extent> {
        let places = lock(&self.places);
        let place = places.chunks.get(&id).filter(|it| it.length > 0)?;
        Some(Extent {
            gap: 0,
            size,
            pack: places.packs[place.pack as usize].0,
            offset: place.offset,
            length: place.length,
            tag: id.tag(),
        })
    }

    pub fn pack_of(&self, id: ChunkId) -> Option<PackId> {
        self.extent(id, 0).map(|it| PackId(it.pack))
    }

    /// Adds a reserved chunk of a file.
    pub fn add(&self, id: ChunkId, content: &[u8]) -> Result<()> {
        let own = rayon::current_thread_index().unwrap_or(0) % self.drafts.len();
        self.add_to(&mut lock(&self.drafts[own]), id, content)
    }

    pub fn add_to(&self, draft: &mut Draft, id: ChunkId, content: &[u8]) -> Result<()> {
        draft.push(id, content)?;
        match draft.is_full() {
            true => self.send(draft),
            false => Ok(()),
        }
    }

    /// Sends the chunks of files that are left, in as few packs as they fit into.
    pub fn flush(&self) -> Result<()> {
        let mut last = Draft::default();
        for draft in &self.drafts {
            let mut draft = std::mem::take(&mut *lock(draft));
            if !last.has_room_for(&draft) {
                self.send(&mut last)?;
            }
            last.content.append(&mut draft.content);
            last.index.chunks.append(&mut draft.index.chunks);
        }
        self.send(&mut last)
    }

    /// Makes the places of the draft's chunks known, and returns the ID that it will have.
    pub fn place(&self, draft: &mut Draft) -> PackId {
        let ids = match draft.index.purpose {
            Purpose::Data => 1,
            Purpose::List => 2,
        };
        let pack = *(draft.id)
            .get_or_insert_with(|| PackId(self.next_pack.fetch_add(ids, Ordering::Relaxed)));
        self.learn(pack, &draft.index);
        pack
    }

    /// Leaves the draft empty.
    pub fn send(&self, draft: &mut Draft) -> Result<()> {
        if draft.content.is_empty() {
            return Ok(());
        }
        let pack = self.place(draft);
        let send = |pack, index: &Index| {
            let sealed = index.seal(&self.key, pack);
            self.cache.keep_index(pack, &sealed);
            self.site.send(pack, &draft.content, sealed)
        };
        send(pack, &draft.index)?;
        if draft.index.purpose == Purpose::List {
            send(twin(pack), &Index::default())?;
        }
        draft.id = None;
        draft.content.clear();
        draft.index.chunks.clear();
        Ok(())
    }
}
