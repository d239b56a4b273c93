//! Generates HAProxy's configuration and talks to its runtime socket.

pub mod config;
pub mod diff;
pub mod history;
mod instance;
pub mod parse;
pub mod server_state;
mod services;
pub mod socket;
pub mod statistics_page;
pub mod stats;

pub use instance::{Instance, user};

/// The drop-in of a load balancer's unit. Its name comes early, so that a drop-in of the user overrides it.
pub const DROP_IN_FILE: &str = "/etc/systemd/system/haproxy.service.d/05-quorate.conf";
