//! Turns the planner's steps into orders, stores and sends them, and records their results. An order is always stored
//! before it is sent.

pub mod completion;
pub mod delivery;
pub mod dispatch;
pub mod failures;
pub mod interrupt;
pub mod loop_state;
pub mod membership;
pub mod orders;
mod out_of_service;
pub mod own_packages;
mod pacer;
mod preflight;
mod preflight_retry;
pub mod prerequisites;
pub mod query;
pub mod results;
pub mod snapshots;
pub mod storage;

pub use loop_state::LoopState;
