//! Deterministic simulation. The real engine, planner and store of the coordinator, and the real runner, inbox and journal of the
//! agents, run in one thread and in virtual time. Nodes and etcd are [`quorate_model`]; disks and the network are simulated here.
//! A seed determines the whole schedule. [`crate::loadgen`] is a different tool: it measures a real coordinator process.
//!
//! - Running: [`schedule`] runs one seed and [`command`] many; `trace` and `random` serve them.
//! - Nodes: `state` holds the model, `host` adds power and partitions, `agent` runs the agent, and `orders`, `membership` and
//!   `storage` run its orders step by step.
//! - Coordinators: `coordinator` is the process, `site` its disk, `failover` restores a second one, and `network` connects the agents.
//! - Scenarios: the `operator` pursues [`goals`], with manual `interventions` and in spite of `faults`.
//! - Verdict: `checks` holds the invariants, [`broken`] the coordinators that must violate them, and `coverage` the crash points.
//! - `pods` is a separate, small simulation of dead nodes and their pods.

mod agent;
pub mod broken;
mod checks;
pub mod command;
mod coordinator;
mod coverage;
mod failover;
mod faults;
pub mod goals;
mod host;
mod interventions;
mod membership;
mod network;
mod operator;
mod orders;
mod pods;
mod random;
pub mod schedule;
mod site;
mod state;
mod storage;
mod trace;

#[cfg(test)]
mod tests;
