//! What packs contain. `docs/backup-format.md` describes it for other readers, and every later release has to read it.
//!
//! A pack is a sequence of chunks, each a tag and one zstd frame. The **list** of a copy is a sequence of [`Entry`], which is cut into
//! chunks too. Their [`Extent`]s form the next level, and so on until the [`Root`] has the only one.

use crate::attributes::Attributes;
use crate::tree::{Kind, NANOSECONDS};
use prost::Message;
use quorate_proto::packs::PackId;
use std::ops::Range;

pub const TAG_BYTES: usize = 4;
/// The most content in a chunk.
pub const MAX_CHUNK_BYTES: usize = 4 << 20;
/// A pack is complete once it has so many bytes, or [`MAX_PACK_CHUNKS`].
pub const PACK_BYTES: usize = 16 << 20;
/// Its last chunk may be the largest, and may not compress.
pub const MAX_PACK_BYTES: usize = PACK_BYTES + 2 * MAX_CHUNK_BYTES;
/// The index of so many fits into one message.
pub const MAX_PACK_CHUNKS: usize = 1 << 16;

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Root {
    /// The number of levels of extents between this one and the list.
    #[prost(uint32, tag = "1")]
    pub levels: u32,
    #[prost(message, required, tag = "2")]
    pub extent: Extent,
}

/// A part of a file or of a list, and the chunk that has its content.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Extent {
    /// The hole between the previous extent and this one.
    #[prost(uint64, tag = "1")]
    pub gap: u64,
    #[prost(uint32, tag = "2")]
    pub size: u32,
    #[prost(fixed64, tag = "3")]
    pub pack: u64,
    #[prost(uint32, tag = "4")]
    pub offset: u32,
    /// Of the chunk in its pack, with the tag.
    #[prost(uint32, tag = "5")]
    pub length: u32,
    /// It shows that the pack is the right one.
    #[prost(fixed32, tag = "6")]
    pub tag: u32,
}

impl Extent {
    pub fn in_pack(&self) -> Range<u64> {
        u64::from(self.offset)..u64::from(self.offset) + u64::from(self.length)
    }
}

/// Each pack of a list is stored a second time under this ID, because its loss would cost every file.
pub fn twin(pack: PackId) -> PackId {
    PackId(pack.0.wrapping_add(1))
}

/// A directory comes before its entries, which are sorted by name.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    /// The top directory has 0, and no name.
    #[prost(uint32, tag = "1")]
    pub depth: u32,
    #[prost(bytes, tag = "2")]
    pub name: Vec<u8>,
    #[prost(enumeration = "Kind", tag = "3")]
    pub kind: i32,
    #[prost(uint32, tag = "4")]
    pub mode: u32,
    #[prost(uint32, tag = "5")]
    pub owner: u32,
    #[prost(uint32, tag = "6")]
    pub group: u32,
    #[prost(sint64, tag = "7")]
    pub modified_seconds: i64,
    #[prost(uint32, tag = "8")]
    pub modified_nanoseconds: u32,
    #[prost(message, repeated, tag = "9")]
    pub extended: Vec<Extended>,
    /// Of a symbolic link.
    #[prost(bytes, tag = "10")]
    pub target: Vec<u8>,
    /// The names of one file share it. It is 0 for a file with one name.
    #[prost(fixed64, tag = "11")]
    pub link: u64,
    #[prost(uint64, tag = "12")]
    pub size: u64,
    #[prost(message, repeated, tag = "13")]
    pub extents: Vec<Extent>,
}

/// An extended attribute.
#[derive(Clone, PartialEq, Message)]
pub struct Extended {
    #[prost(bytes, tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub value: Vec<u8>,
}

impl Entry {
    pub fn new(name: &[u8], kind: Kind, attributes: Attributes) -> Self {
        let extended = attributes.extended.into_iter();
        Entry {
            name: name.to_vec(),
            kind: kind.into(),
            mode: attributes.mode,
            owner: attributes.owner,
            group: attributes.group,
            modified_seconds: attributes.modified.div_euclid(NANOSECONDS) as i64,
            modified_nanoseconds: attributes.modified.rem_euclid(NANOSECONDS) as u32,
            extended: Vec::from_iter(extended.map(|(name, value)| Extended { name, value })),
            ..Entry::default()
        }
    }

    pub fn attributes(&self) -> Attributes {
        let extended = self.extended.iter();
        Attributes {
            owner: self.owner,
            group: self.group,
            mode: self.mode,
            modified: i128::from(self.modified_seconds) * NANOSECONDS
                + i128::from(self.modified_nanoseconds),
            extended: Vec::from_iter(extended.map(|it| (it.name.clone(), it.value.clone()))),
        }
    }

    /// About the room that it takes on a disk.
    pub fn disk_bytes(&self) -> u64 {
        let data: u64 = self.extents.iter().map(|it| u64::from(it.size)).sum();
        data.max(1).next_multiple_of(crate::failure::ENTRY_BYTES)
    }
}
