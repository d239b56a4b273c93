//! What the agent stores on disk, and reads again after a restart.

pub mod earlier_coordinator;
pub mod fence;
pub mod identity;
pub mod journal;
pub mod markers;
pub mod next_keys;
pub mod order_id;
pub mod restored_keys;
pub mod rollback;
pub mod snapshot_store;
pub mod written_files;
