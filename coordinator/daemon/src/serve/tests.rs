//! Tests of a whole coordinator on the loopback interface, with real TLS.

mod access;
mod ca_rotation;
mod console;
mod diagnosis;
mod logs;
mod metrics;
mod nodes;
mod registry;
mod security;
mod takeover;
mod transfers;
mod virtual_ip;
