//! A volume as a tar archive in the POSIX format, with GNU tar's records for extended attributes and holes. The tar crate reads and writes
//! only the headers, because its archives go by paths, which a pod can redirect, and are finished even after an error.

mod pack;
mod records;
#[cfg(test)]
mod tests;
mod unpack;

pub use pack::pack;
pub use unpack::unpack;
