//! Network clients and socket-level operations that do not depend on the program at the other end.

pub mod connections;
pub mod dial;
pub mod forward;
pub mod http;
pub mod interfaces;
pub mod kill_connections;
pub mod listeners;
pub mod neighbors;
pub mod proxy;
pub mod tls_probe;
pub mod traffic_pause;
