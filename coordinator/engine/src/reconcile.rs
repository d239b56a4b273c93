//! The reconcile loop. Each cluster has one, and it is the only writer of that cluster's orders.

pub mod cluster;
mod coordinators;
mod deadline;
pub mod failure;
mod panics;
mod round;
pub mod router;
