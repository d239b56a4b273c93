//! A whole coordinator on the loopback, with real TLS.

mod access;
mod bench;
mod logs;
mod metrics;
mod nodes;
mod security;
mod takeover;
mod transfers;
