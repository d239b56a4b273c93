//! Several coordinators, as the daemon and the command line both know them. The [`record`] lists them, and [`local`] is what each machine
//! needs to find the shared store.

pub mod local;
pub mod record;

use std::time::Duration;

/// An agent that reconnects looks as if it were away for less than this, because its backoff is at most ten seconds.
pub const RECONNECT: Duration = Duration::from_secs(12);
