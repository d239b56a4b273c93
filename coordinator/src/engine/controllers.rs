//! The work that the coordinator does without a request. A controller updates the cluster's record, or starts an
//! operation through the same admission as an operator.

pub mod bookkeeping;
pub mod joins;
pub mod maintenance;
pub mod purge;
pub mod snapshots;
