//! The load generator: thousands of simulated agents in one process, connected to a real coordinator. Each agent has the identity,
//! enrollment and session of a real one. Its orders are applied to a [`quorate_model::Model`].
//!
//! - The coordinator: [`coordinator`] runs `quorate serve`, [`operator`] calls it, `usage` measures it, and `ports` finds its ports.
//! - The agents: [`fleet`] runs them all and `agent` one; [`enrollment`] enrolls them, and [`presence`] counts their sessions.
//! - The cluster: [`cluster`] has its nodes and its file, [`cluster_state`] its model, and `report` pads the model's reports.
//! - The orders: [`durations`] says how long they take, and [`arrivals`] records when they arrive.

mod agent;
pub mod arrivals;
pub mod cluster;
pub mod cluster_state;
pub mod coordinator;
pub mod durations;
pub mod enrollment;
pub mod fleet;
pub mod operator;
pub(crate) mod ports;
pub mod presence;
mod report;
pub(crate) mod usage;

pub use cluster_state::World;
pub use coordinator::Coordinator;
pub use durations::Durations;
pub use fleet::Fleet;
pub use usage::{Usage, cpu_ticks};
