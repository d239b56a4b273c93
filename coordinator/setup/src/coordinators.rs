//! Several coordinators, as the daemon and the command line both know them. The [`record`] lists them, and [`local`] is what each machine
//! needs to find the shared store.

pub mod local;
pub mod record;

use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

/// An agent that reconnects looks as if it were away for less than this, because its backoff is at most ten seconds.
pub const RECONNECT: Duration = Duration::from_secs(12);

pub fn has_not_started(node: &str, package: &str, version: &str) -> Problem {
    Problem::new(Code::PackageNotRunning, format!("{package} {version} has not come up, so the upgrade has stopped"))
        .at(node)
        .next(format!("on {node}: journalctl -u {package}; correct that or get a newer release, and repeat the command"))
}
