//! The names of chunks, and the index that lists those of a pack. No restore needs either.

use crate::format::MAX_PACK_BYTES;
use quorate_proto::packs::PackId;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

const ID_BYTES: usize = 16;
const RECORD_BYTES: usize = ID_BYTES + 4;

/// A keyed hash of a chunk's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkId(pub u64, pub u64);

impl ChunkId {
    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (first, rest) = bytes.split_first_chunk()?;
        Some(ChunkId(
            u64::from_le_bytes(*first),
            u64::from_le_bytes(*rest.first_chunk()?),
        ))
    }

    pub fn tag(self) -> u32 {
        self.0 as u32
    }
}

/// A chunk of a list is never shared with a file, because only the packs of lists have twins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    #[default]
    Data = 0,
    List = 1,
}

/// It belongs to one claim's packs. It names chunks and opens indexes, but reads no pack.
pub struct Key {
    of_data: [u8; 32],
    of_lists: [u8; 32],
    of_indexes: [u8; 32],
    pub(super) of_cache: [u8; 32],
}

impl Key {
    pub fn new(secret: &[u8]) -> Self {
        Key {
            of_data: blake3::derive_key("quorate backup 1 data", secret),
            of_lists: blake3::derive_key("quorate backup 1 list", secret),
            of_indexes: blake3::derive_key("quorate backup 1 index", secret),
            of_cache: blake3::derive_key("quorate backup 1 cache", secret),
        }
    }

    pub(super) fn id(&self, purpose: Purpose, content: &[u8]) -> ChunkId {
        let key = match purpose {
            Purpose::Data => &self.of_data,
            Purpose::List => &self.of_lists,
        };
        let hash = blake3::keyed_hash(key, content);
        ChunkId::from_bytes(hash.as_bytes()).expect("a hash is longer than an ID")
    }

    /// Each pack has a key of its own, so that an index opens only under its own name.
    fn cipher(&self, pack: PackId) -> LessSafeKey {
        let key = blake3::keyed_hash(&self.of_indexes, &pack.0.to_le_bytes());
        LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, key.as_bytes())
                .expect("a hash is as long as a key"),
        )
    }
}

#[derive(Default)]
pub struct Index {
    pub purpose: Purpose,
    /// Each with its length in the pack, in their order.
    pub chunks: Vec<(ChunkId, u32)>,
}

impl Index {
    pub fn pack_bytes(&self) -> u64 {
        self.chunks
            .iter()
            .map(|(_, length)| u64::from(*length))
            .sum()
    }

    /// It is encrypted, because the lengths of chunks can tell which files a volume has.
    pub fn seal(&self, key: &Key, pack: PackId) -> Vec<u8> {
        let nonce: [u8; 12] = rand::random();
        let mut bytes = vec![self.purpose as u8];
        for (id, length) in &self.chunks {
            bytes.extend(id.0.to_le_bytes());
            bytes.extend(id.1.to_le_bytes());
            bytes.extend(length.to_le_bytes());
        }
        (key.cipher(pack))
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::empty(),
                &mut bytes,
            )
            .expect("an index is far below the cipher's limit");
        bytes.extend(nonce);
        bytes
    }

    /// `None` if it is damaged or impossible, or belongs to another pack or key.
    pub fn open(sealed: &[u8], key: &Key, pack: PackId) -> Option<Index> {
        let (sealed, nonce) = sealed.split_last_chunk()?;
        let mut bytes = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = key
            .cipher(pack)
            .open_in_place(nonce, Aad::empty(), &mut bytes);
        let (purpose, records) = opened.ok()?.split_first()?;
        let chunk = |record: &[u8; RECORD_BYTES]| {
            Some((
                ChunkId::from_bytes(record)?,
                u32::from_le_bytes(*record.last_chunk()?),
            ))
        };
        let index = Index {
            purpose: [Purpose::Data, Purpose::List]
                .into_iter()
                .find(|it| *it as u8 == *purpose)?,
            chunks: records
                .as_chunks()
                .0
                .iter()
                .map(chunk)
                .collect::<Option<_>>()?,
        };
        let has_empty_chunk = index.chunks.iter().any(|(_, length)| *length == 0);
        (!has_empty_chunk && index.pack_bytes() <= MAX_PACK_BYTES as u64).then_some(index)
    }
}
