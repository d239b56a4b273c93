//! Support for the tests of several modules.

pub mod context;
pub mod fake_coordinator;
pub mod fixtures;
pub mod temp_root;
