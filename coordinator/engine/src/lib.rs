//! Carries out what the planner decides. Each cluster has one reconcile loop:
//!
//! ```text
//!   agents' reports ─┐
//!                    ├─> observe ─> planner ─> operations ─> execute ─> store, then agents
//!   stored records ──┘
//! ```
//!
//! The modules are layers. Each one imports only those that are listed below it.
//!
//! - [`api`]: the calls that operators make, such as `status`, `check` and `cancel`.
//! - `reconcile`: the loop, its scheduling, the progress deadline and failed operations.
//! - `controllers`: work that starts without a request, such as certificate renewal and scheduled snapshots.
//! - `probes`: asks the nodes what their reports do not show.
//! - `operations`: one module for each operation, behind one trait.
//! - `execute`: turns steps into orders, sends them and records their results.
//! - [`observe`]: turns reports into the planner's facts.
//! - [`shared`]: the handle to the store, the agents and the caches.
//! - `events`: the streams that watchers read.
//! - [`agents`]: the interface to the agents' sessions.

pub mod agents;
pub mod api;
mod clock;
mod controllers;
mod events;
mod execute;
#[cfg(test)]
#[path = "../../../proto/src/fuzz.rs"]
mod fuzz;
pub mod observe;
mod operations;
pub mod pagination;
mod probes;
mod reconcile;
pub mod shared;

#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use api::Engine;
pub use api::certificates::{coordinator_certificate, in_state};
