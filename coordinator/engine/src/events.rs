//! Publishes the progress of operations and the status of clusters to watchers. Only the latest state is kept, so a
//! slow watcher gets fewer events, costs no memory and delays nobody.

pub mod activities;
pub mod operation;
pub mod progress;
pub mod status;
