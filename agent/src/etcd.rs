//! Calls and manages the local etcd member of either distribution.
//!
//! [`EtcdClient`] makes gRPC calls with timeouts, and [`metrics`] reads the metrics port. [`restore`], [`image_tool`], [`recovery`] and
//! [`alarms`] recover a cluster. [`standalone`] runs etcd as a systemd service.

mod access;
pub mod alarms;
mod client;
mod connect;
mod failure;
pub mod from_backup;
pub mod hashes;
pub mod image_tool;
pub mod metrics;
pub mod quota;
pub mod recovery;
mod refusal;
pub mod restore;
pub mod standalone;
#[cfg(test)]
pub(crate) mod testing;
pub mod version;
pub mod writeback;

pub use access::{EtcdAccess, ports};
pub use client::EtcdClient;
pub use failure::EtcdFailure;
pub use refusal::EtcdRefusal;

/// The directory beside `member` that holds a member's data from before its rebuild, until the next rebuild or a reset.
pub const DISCARDED_DATA: &str = "quorate-discarded";
