//! The history of restore points at a location: which point is taken, kept and chosen.
//!
//! A **restore point** has a snapshot of the cluster, the application's version, and the data of each claim. A **site** is a cluster from
//! its creation or its restore until its loss. It numbers its points, and writes only to its own directory, so that neither a clock nor a
//! second site can change their order.
//!
//! - `point` is the record, and `sites` tells the sites of a location apart.
//! - [`schedule`] says when a point is due, and what it has. [`retention`] says which are deleted, and `thinning` which of them go early.
//! - [`choice`] says which point a restore means, [`caveats`] what is wrong with its data, and [`age`] how old that is.

pub mod age;
pub mod caveats;
pub mod choice;
mod point;
pub mod retention;
pub mod schedule;
mod sites;
#[cfg(test)]
mod tests;
mod thinning;

pub use point::*;
pub use sites::*;
