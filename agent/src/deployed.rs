//! Reads what a manifest or a chart has deployed: its objects, their rollouts, its Jobs and its claims.

pub mod claims;
pub mod data;
pub mod growth;
pub mod held;
pub mod hooks;
pub mod jobs;
pub mod objects;
pub mod owners;
pub mod rollouts;
pub mod sizes;

use std::time::Duration;

/// The pause between two looks at something that is awaited.
pub const POLL: Duration = Duration::from_millis(500);
