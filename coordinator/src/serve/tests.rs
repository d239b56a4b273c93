//! Tests of a whole coordinator on the loopback interface, with real TLS.

mod access;
mod console;
mod harness;
mod logs;
mod metrics;
mod nodes;
mod security;
mod takeover;
mod transfers;
