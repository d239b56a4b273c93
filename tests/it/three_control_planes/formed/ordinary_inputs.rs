//! Ordinary inputs that need a running cluster. Each step but the last two leaves it as it found it.

pub mod access;
pub mod addons;
pub mod drains;
pub mod network;
pub mod packages;
pub mod secrets;
