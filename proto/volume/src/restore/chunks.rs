//! Fetches chunks with few requests, several at a time.

use crate::failure::Result;
use crate::format::{Extent, MAX_CHUNK_BYTES, MAX_PACK_BYTES, TAG_BYTES};
use bytes::Bytes;
use quorate_proto::packs::PackId;
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::io;
use std::ops::Range;
use zstd::zstd_safe::{find_frame_compressed_size, get_frame_content_size};

const REQUESTS: usize = 8;
/// Reading so many unwanted bytes costs less than another request.
const BRIDGED_BYTES: u64 = 256 << 10;

/// The packs of one claim, decrypted.
pub trait Packs: Sync {
    /// `None` if the pack is missing, or damaged within the range. An error means that this is unknown.
    fn read(&self, pack: PackId, range: Range<u64>) -> io::Result<Option<Vec<u8>>>;
}

pub struct Fetcher<'a> {
    packs: &'a dyn Packs,
    threads: ThreadPool,
}

/// Extents of one pack that are read together, sorted by their offsets. Each has its position among all that are wanted.
type Request = Vec<(usize, Extent)>;

impl<'a> Fetcher<'a> {
    pub fn new(packs: &'a dyn Packs) -> Result<Self> {
        let threads = ThreadPoolBuilder::new().num_threads(REQUESTS).build();
        Ok(Fetcher {
            packs,
            threads: threads.map_err(io::Error::other)?,
        })
    }

    /// The frame of each extent, or `None` where it is lost.
    pub fn frames(&self, extents: &[Extent]) -> Result<Vec<Option<Bytes>>> {
        let mut wanted = Request::from_iter(extents.iter().copied().enumerate());
        wanted.retain(|(_, it)| it.in_pack().end <= MAX_PACK_BYTES as u64);
        wanted.sort_unstable_by_key(|(_, it)| (it.pack, it.offset));
        let requests = wanted.par_chunk_by(|(_, a), (_, b)| {
            a.pack == b.pack && b.in_pack().start <= a.in_pack().end + BRIDGED_BYTES
        });
        let answers = self.threads.install(|| {
            requests
                .map(|it| self.request(it))
                .collect::<io::Result<Vec<_>>>()
        })?;
        let mut frames = vec![None; extents.len()];
        for (position, frame) in answers.into_iter().flatten() {
            frames[position] = Some(frame);
        }
        Ok(frames)
    }

    /// A range with damage is halved, until only the chunks are left that it has cost.
    fn request(&self, wanted: &[(usize, Extent)]) -> io::Result<Vec<(usize, Bytes)>> {
        let Some((_, first)) = wanted.first() else {
            return Ok(Vec::new());
        };
        let start = first.in_pack().start;
        let end = wanted
            .iter()
            .map(|(_, it)| it.in_pack().end)
            .max()
            .unwrap_or(start);
        let Some(content) = self.packs.read(PackId(first.pack), start..end)? else {
            if wanted.len() == 1 {
                return Ok(Vec::new());
            }
            let (front, back) = wanted.split_at(wanted.len() / 2);
            return Ok([self.request(front)?, self.request(back)?].concat());
        };
        let needed: u64 = wanted.iter().map(|(_, it)| u64::from(it.length)).sum();
        let is_sparse = 2 * needed < end - start;
        let content = Bytes::from(content);
        let frame_of = |(position, extent): &(usize, Extent)| {
            let within =
                (extent.in_pack().start - start) as usize..(extent.in_pack().end - start) as usize;
            let frame = frame(extent, content.get(within)?)?;
            // A slice would keep all the unwanted bytes in memory.
            Some((
                *position,
                if is_sparse {
                    Bytes::copy_from_slice(frame)
                } else {
                    content.slice_ref(frame)
                },
            ))
        };
        Ok(wanted.iter().filter_map(frame_of).collect())
    }
}

/// `None` unless the chunk is the one that the extent means.
fn frame<'a>(extent: &Extent, chunk: &'a [u8]) -> Option<&'a [u8]> {
    let (tag, frame) = chunk.split_first_chunk::<TAG_BYTES>()?;
    let is_right = u32::from_le_bytes(*tag) == extent.tag
        && extent.size as usize <= MAX_CHUNK_BYTES
        && get_frame_content_size(frame).ok()? == Some(extent.size.into())
        && find_frame_compressed_size(frame) == Ok(frame.len());
    is_right.then_some(frame)
}

pub fn content(extent: &Extent, frame: &[u8]) -> Option<Vec<u8>> {
    let content = zstd::bulk::decompress(frame, extent.size as usize).ok();
    content.filter(|it| it.len() == extent.size as usize)
}
