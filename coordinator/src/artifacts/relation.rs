#[cfg(test)] // TEMP
pub use quorate_proto::debian::relation::{dependencies, provided}; // TEMP
