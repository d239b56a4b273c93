//! What the tests share. A test starts with a [`cluster::Cluster`].

pub mod agent;
pub mod client;
pub mod cluster;
mod credentials;
pub mod helm;
pub mod kubelet;
pub mod objects;
pub mod process;
mod servers;

use anyhow::Result;
use std::time::Duration;

/// Far longer than any single thing takes here.
const PATIENCE: Duration = Duration::from_secs(30);

/// Polls until `observe` returns a value. An error counts as "not yet".
pub fn wait_for<T>(what: &str, observe: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    quorate_tests::lab::eventually(PATIENCE, what, observe)
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    wait_for(what, || Ok(holds()?.then_some(())))
}
