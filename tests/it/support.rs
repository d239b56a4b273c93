//! What several tests share.

pub mod adoption;
pub mod backups;
pub mod certificates;
pub mod clusters;
pub mod coordinators;
pub mod encryption;
pub mod expect;
pub mod failover;
pub mod fleets;
pub mod nodes;
pub mod production;
pub mod recovery;
pub mod repair;
pub mod rotation;
pub mod secrets;
pub mod timing;
pub mod traffic;
pub mod updates;
pub mod vendor;
pub mod webhook;
pub mod wiki;
