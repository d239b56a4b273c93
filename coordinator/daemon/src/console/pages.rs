//! The pages that only show state.

pub mod audit;
pub mod cluster;
pub mod nodes;
pub mod operations;
pub mod restore_points;
pub mod volumes;
