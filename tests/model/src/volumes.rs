//! Volume claims, the directories that hold their data, and the pods that write to them.
//!
//! `objects` has what is in the Kubernetes API and `disk` what is on a node, each with the effects of orders on it. `pods` does what
//! Kubernetes does by itself. The `ledger` knows what each claim must contain, and says when a rule about that is broken.

mod disk;
mod ledger;
mod objects;
mod pods;
mod snapshots;

pub use crate::disk::{Content, Directory};
pub use disk::DiskEffect;
pub use ledger::Ledger;
pub use objects::{ClaimEffect, ClaimObject, Objects, Volume, Workload};

use std::collections::BTreeMap;

/// What is in neither the API nor a node.
#[derive(Default)]
pub struct Volumes {
    pub ledger: Ledger,
    /// The objects in each snapshot of etcd, by its ID.
    pub snapshots: BTreeMap<String, Objects>,
    /// The archives that nodes can download from the coordinator, by the ID of their transfer.
    pub transfers: BTreeMap<String, Content>,
}
