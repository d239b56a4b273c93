//! The operations that change a cluster, one module each.
//!
//! An operation's module implements [`Operation`] for its state, and uses the same file names for the same jobs:
//!
//! - `admit.rs` validates a request and stores the operation;
//! - `describe.rs` shows the plan before the operator confirms it;
//! - `advance.rs` updates the cluster's record after a round, and ends the operation.
//!
//! The planner decides the steps. An `apply` that changes running nodes is an update. Any other has no state of its own: it is what the
//! loop does when no operation is active.

pub mod admission;
pub mod adoption;
pub mod agent_upgrade;
pub mod apply;
pub mod coordinators;
pub mod drill;
pub mod endpoint_rotation;
pub mod key_holders;
pub mod key_rotation;
pub mod maintenance;
pub mod operation;
pub mod orphan_removal;
mod pinned;
mod plan;
pub mod recovery;
pub mod refusals;
pub mod removal;
pub mod renewal;
pub mod repair;
pub mod shutdown;
mod subject;
mod update;
pub mod volumes;

pub use admission::Admission;
pub use operation::{CancelRefusal, Effect, OnFailure, Operation};

use crate::shared::Shared;
use admission::Notify;
use quorate_planner::model::ActiveOperation;
use quorate_state::ClusterRecord;

use std::sync::Arc;

/// The one place that dispatches on the operation. The compiler reports a variant that is missing here.
pub fn of(operation: &ActiveOperation) -> &dyn Operation {
    match operation {
        ActiveOperation::Adoption(adoption) => adoption,
        ActiveOperation::Drill(drill) => drill,
        ActiveOperation::KeyRotation(rotation) => rotation,
        ActiveOperation::Maintenance(maintenance) => maintenance,
        ActiveOperation::OrphanRemoval(removal) => removal,
        ActiveOperation::Recovery(recovery) => recovery,
        ActiveOperation::Removal(removal) => removal,
        ActiveOperation::Renewal(renewal) => renewal,
        ActiveOperation::Repair(repair) => repair,
        ActiveOperation::EndpointRotation(rotation) => rotation,
        ActiveOperation::Shutdown(shutdown) => shutdown,
        ActiveOperation::VolumeCopy(copy) => copy,
        ActiveOperation::VolumeSwitch(switch) => switch,
    }
}

/// The cluster's active operation, if it has one. An update keeps its state beside the others', because that outlives it.
pub fn current(record: &ClusterRecord) -> Option<&dyn Operation> {
    let update: &dyn Operation = &record.update;
    let update = record.update.run.active.then_some(update);
    record.active.current().map(of).or(update)
}

/// `notify` makes the cluster's loop pick up a new operation once it is stored.
pub fn admission<'a>(shared: &'a Arc<Shared>, caller: &'a str, notify: Notify) -> Admission<'a> {
    Admission {
        shared,
        caller,
        current,
        notify,
        staged: &[],
        is_reviewed: false,
    }
}
