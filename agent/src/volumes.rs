//! The data of volumes on this node. Almost everything here blocks, so it runs on a thread of its own.
//!
//! [`directories`] keeps quorate's directories. [`instant`] copies volumes as they are at one instant: [`mirror`] repeats the copy,
//! [`pause`] stops the [`pods`] and runs their [`hooks`], and [`guard`] resumes them if the order cannot. [`archive`] packs and unpacks.
//! A pod can change its volume at any time, so all of them read it through [`tree`]. [`levels`] says how much of a disk stays free.
//! [`room`] holds copies to that, and [`floor`] holds pods to it.

pub mod archive;
mod attributes;
pub mod directories;
mod dumps;
pub mod failure;
pub mod floor;
pub mod guard;
pub mod hooks;
pub mod instant;
pub mod levels;
mod locks;
pub mod mirror;
pub mod mounts;
pub mod pause;
pub mod pods;
pub mod room;
#[cfg(test)]
pub mod testing;
pub mod tree;
pub mod usage;
