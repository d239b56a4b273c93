//! A volume as a tar archive in the POSIX format, with GNU tar's records for extended attributes and holes. The tar crate reads and writes
//! only the headers, because its archives go by paths, which a pod can redirect, and are finished even after an error.

mod compression;
mod list;
mod pack;
mod reader;
mod records;
#[cfg(test)]
mod tests;
mod unpack;
pub(crate) mod writer;

pub(crate) use compression::LEVEL;
pub use compression::{Decompressed, compressing};
pub use list::{File, list};
pub use pack::pack;
pub(crate) use records::MAX_RUNS;
pub use unpack::{Target, unpack};
