//! Generates HAProxy's configuration and talks to its runtime socket.

pub mod config;
pub mod diff;
pub mod history;
pub mod server_state;
pub mod socket;
pub mod stats;

/// The saved server state, which HAProxy reads at every start.
pub const STATE_FILE: &str = "/var/lib/haproxy/quorate-servers";

pub const CONFIG_FILE: &str = "/etc/haproxy/haproxy.cfg";

pub const UNIT: &str = "haproxy.service";
