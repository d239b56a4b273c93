//! Cuts the content of a file into chunks.
//!
//! A database rewrites pages in place, so a changed file is first compared at the boundaries that it had. Only the ranges that differ are
//! cut again, by their content, which finds the old chunks behind an insertion.

use super::index::{ChunkId, Key, Purpose};
use super::listings::Piece;
use crate::failure::{Limit, Result};
use crate::format::MAX_CHUNK_BYTES;
use crate::tree::next_data;
use fastcdc::v2020::FastCDC;
use quorate_proto::sync::lock;
use rayon::prelude::*;
use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Mutex;

/// The part of a file that a thread takes at a time. No chunk crosses a multiple of it.
const PART_BYTES: u64 = 128 << 20;
/// The average chunk of a small volume. With it, a page that a database has changed costs little.
const SMALLEST_AVERAGE: usize = 64 << 10;
/// A chunk has from a quarter of the average to four times as much.
const SPREAD: usize = 4;
/// A larger volume gets larger chunks, because each takes memory.
const USUAL_CHUNKS: u64 = 1 << 19;
/// The buffer has room for so many of the largest chunks. What is left of the last one is read again.
const BUFFERED_CHUNKS: usize = 4;
/// A file of this size has one block, so it is not searched for holes.
const BLOCK_BYTES: u64 = 4096;

pub struct Cutter {
    average: usize,
    /// One for each thread.
    buffers: Vec<Mutex<Vec<u8>>>,
}

impl Cutter {
    pub fn for_volume(bytes: u64, threads: usize) -> Self {
        let average = (bytes / USUAL_CHUNKS).next_power_of_two() as usize;
        Cutter {
            average: average.clamp(SMALLEST_AVERAGE, MAX_CHUNK_BYTES / SPREAD),
            buffers: Vec::from_iter((0..threads).map(|_| Mutex::default())),
        }
    }
}

pub struct Reading<'a> {
    pub cutter: &'a Cutter,
    pub key: &'a Key,
    pub limit: &'a Limit,
    /// It gets every chunk of the file, also those that it has.
    pub keep: &'a (dyn Fn(ChunkId, &[u8]) -> Result<()> + Sync),
    pub file: &'a File,
    /// The file's pieces when it was last read.
    pub earlier: &'a [Piece],
}

impl Reading<'_> {
    /// What no piece covers is a hole.
    pub fn pieces(&self, size: u64) -> Result<Vec<Piece>> {
        if size <= PART_BYTES {
            return self.part(0..size);
        }
        let mut parts = Vec::new();
        let mut at = 0;
        while let Some(data) = next_data(self.file, at..size)? {
            at = size.min((data.start / PART_BYTES + 1) * PART_BYTES);
            parts.push(data.start..at);
        }
        let pieces = parts
            .into_par_iter()
            .with_max_len(1)
            .map(|part| self.part(part));
        Ok(pieces.collect::<Result<Vec<_>>>()?.concat())
    }

    fn part(&self, part: Range<u64>) -> Result<Vec<Piece>> {
        let buffers = &self.cutter.buffers;
        let buffer =
            &mut lock(&buffers[rayon::current_thread_index().unwrap_or(0) % buffers.len()]);
        let mut pieces = Vec::new();
        if part.end <= BLOCK_BYTES {
            self.cut(part, buffer, &mut pieces)?;
            return Ok(pieces);
        }
        let mut at = part.start;
        while let Some(run) = next_data(self.file, at..part.end)? {
            at = run.end;
            self.run(run, buffer, &mut pieces)?;
        }
        Ok(pieces)
    }

    fn run(&self, run: Range<u64>, buffer: &mut Vec<u8>, pieces: &mut Vec<Piece>) -> Result<()> {
        let first = self.earlier.partition_point(|it| it.offset < run.start);
        let within = self.earlier[first..]
            .iter()
            .take_while(|it| it.end() <= run.end);
        let mut done = run.start;
        for piece in within {
            let content = self.read(piece.offset..piece.end(), buffer)?;
            if self.key.id(Purpose::Data, content) == piece.id() {
                (self.keep)(piece.id(), content)?;
                self.cut(done..piece.offset, buffer, pieces)?;
                pieces.push(*piece);
                done = piece.end();
            }
        }
        self.cut(done..run.end, buffer, pieces)
    }

    fn cut(
        &self,
        mut range: Range<u64>,
        buffer: &mut Vec<u8>,
        pieces: &mut Vec<Piece>,
    ) -> Result<()> {
        let average = self.cutter.average;
        let largest = average * SPREAD;
        let window = largest * BUFFERED_CHUNKS;
        while !range.is_empty() {
            let start = range.start;
            let content = self.read(start..range.end.min(start + window as u64), buffer)?;
            // A file that has shrunk ends early, and the next pass reads it again.
            let is_last = content.len() < window || start + window as u64 == range.end;
            for chunk in FastCDC::new(content, average / SPREAD, average, largest) {
                let end = chunk.offset + chunk.length;
                if end == content.len() && !is_last {
                    break;
                }
                let chunk = &content[chunk.offset..end];
                let id = self.key.id(Purpose::Data, chunk);
                (self.keep)(id, chunk)?;
                pieces.push(Piece::new(range.start, chunk.len(), id));
                range.start = start + end as u64;
            }
            if is_last {
                break;
            }
        }
        Ok(())
    }

    /// It is shorter if the file ends before the range does.
    fn read<'b>(&self, range: Range<u64>, buffer: &'b mut Vec<u8>) -> Result<&'b [u8]> {
        self.limit.check()?;
        let length = (range.end - range.start) as usize;
        if buffer.len() < length {
            buffer.resize(length, 0);
        }
        let mut filled = 0;
        while filled < length {
            match self
                .file
                .read_at(&mut buffer[filled..length], range.start + filled as u64)
            {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(&buffer[..filled])
    }
}
