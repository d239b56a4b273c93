//! The reconcile loop. Each cluster has one, and it is the only writer of that cluster's orders.

pub mod cluster;
pub mod deadline;
pub mod failure;
pub mod panics;
pub mod round;
pub mod router;
