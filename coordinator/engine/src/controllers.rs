//! The work that the coordinator does without a request. A controller updates the cluster's record, or starts an
//! operation through the same admission as an operator.

pub mod agents;
pub mod bookkeeping;
mod due;
pub mod entrances;
pub mod joins;
pub mod rechecks;
pub mod snapshots;
pub mod unattended;
