//! Keeps the cluster DNS available when a node fails.
//!
//! - [`snapshot`] reads the objects, and [`placement`] decides from them how to spread the pods, with the help of `matching`;
//! - [`failover`] stops sending queries to the pods of a dead node.

pub mod failover;
pub mod placement;
pub mod snapshot;
