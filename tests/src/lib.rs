//! The lab: real Debian hosts with systemd as PID 1 on one machine, and the means to break them. And the product on it: the built
//! packages installed and enrolled as a user would. [`loadgen`] needs no hosts: it pretends them.

pub mod bench;
pub mod demo;
pub mod faults;
pub mod kit;
pub mod lab;
pub mod loadgen;
mod preload;
pub mod product;
pub mod simulation;
