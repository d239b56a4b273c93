//! The data of volumes on this node. Almost everything here blocks, so it runs on a thread of its own.
//!
//! [`directories`] keeps quorate's directories. [`instant`] copies volumes as they are at one instant: a [`mirror`] or a [`backup`] repeats
//! the copy, [`pause`] stops the [`pods`] and runs their [`hooks`], and [`guard`] resumes them if the order cannot. [`levels`] says how much
//! of a disk stays free. [`room`] holds copies to that, and [`floor`] holds pods to it. `quorate_volume` reads and writes the files.

pub mod backup;
pub mod directories;
mod dumps;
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

use quorate_volume::attributes;
pub use quorate_volume::{archive, failure, tree, usage};
