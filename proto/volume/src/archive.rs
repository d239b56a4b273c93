//! A volume as a tar archive in the POSIX format, with GNU tar's records for extended attributes and holes. The tar crate reads and writes
//! only the headers, because its archives go by paths, which a pod can redirect, and are finished even after an error.

mod list;
mod pack;
mod reader;
mod records;
#[cfg(test)]
mod tests;
mod unpack;
pub(crate) mod writer;

pub use list::{File, list};
pub use pack::pack;
pub(crate) use records::MAX_RUNS;
pub use unpack::{Target, unpack};

use std::io::{self, BufRead, BufReader, Read, Write};

/// The fastest of zstd's ordinary levels.
pub(crate) const LEVEL: i32 = 1;
/// What the unpacker writes at a time.
const BUFFER_BYTES: usize = 256 << 10;

/// An archive travels compressed with zstd, in any number of frames.
pub fn compressing<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    zstd::Encoder::new(out, LEVEL)
}

pub fn decompressing<R: Read>(input: R) -> io::Result<impl BufRead + use<R>> {
    let decoder = zstd::Decoder::new(input)?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, decoder))
}
