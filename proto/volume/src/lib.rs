//! The files of a volume. Everything here blocks.
//!
//! A pod can change its volume at any time, so all reading goes through [`tree`]. A [`backup`] stores what has changed in packs, whose
//! content [`format`] describes. [`restore`] reads them and makes an [`archive`], which is also how a volume travels between nodes.

pub mod archive;
pub mod attributes;
pub mod backup;
pub mod failure;
pub mod format;
#[cfg(test)]
#[path = "../../src/fuzz.rs"]
mod fuzz;
pub mod restore;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tree;
pub mod usage;
pub mod writers;
