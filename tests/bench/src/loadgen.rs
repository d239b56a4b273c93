//! The load generator: thousands of simulated agents in one process, connected to a real coordinator. Each agent has the identity,
//! enrollment and session of a real one. Its orders are applied to a [`quorate_model::Model`], and take no time.
//!
//! - The coordinator: `coordinator` runs `quorate serve`, `operator` calls it, and `usage` measures it.
//! - The agents: [`fleet`] runs them all and `agent` one; `enrollment` enrolls them, and `presence` counts their sessions.
//! - The cluster: [`cluster`] has its nodes and its file, `world` its model, and `report` pads the model's reports.

mod agent;
pub mod cluster;
mod coordinator;
mod enrollment;
pub mod fleet;
mod operator;
mod presence;
mod report;
pub(crate) mod usage;
mod world;

pub use fleet::Fleet;
pub use usage::{Usage, cpu_ticks};
