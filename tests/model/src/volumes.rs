//! Volume claims, the directories that hold their data, and the pods that write to them.
//!
//! `objects` has what is in the Kubernetes API and `disk` what is on a node, each with the effects of orders on it. `pods` does what
//! Kubernetes does by itself. The `ledger` knows what each claim must contain, and says when a rule about that is broken.

mod disk;
mod ledger;
mod objects;
mod pods;
mod snapshots;

pub use disk::{Directory, Disk, DiskEffect};
pub use ledger::Ledger;
pub use objects::{ClaimEffect, ClaimObject, Objects, Volume, Workload};

use std::collections::BTreeMap;

/// The data in a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The ID of the last write, which no other write has. An empty directory has 0.
    pub write: u64,
    /// A part is missing, or is of another instant than the rest.
    pub is_partial: bool,
}

/// What is in neither the API nor a node.
#[derive(Default)]
pub struct Volumes {
    pub ledger: Ledger,
    /// The objects in each snapshot of etcd, by its ID.
    pub snapshots: BTreeMap<String, Objects>,
    /// The archives that nodes can download from the coordinator, by the ID of their transfer.
    pub transfers: BTreeMap<String, Content>,
}
