//! Deterministic simulation. The real engine, planner and store of the coordinator, and the real runner, inbox and journal of the
//! agents, run in one thread and in virtual time. Nodes, etcd and Kubernetes are [`quorate_model`]; disks and the network are simulated here.
//! A seed determines the whole schedule. [`crate::loadgen`] is a different tool: it measures a real coordinator process.
//!
//! - Running: `schedule` runs one seed and [`command`] many; `trace` and `random` serve them.
//! - Nodes: `state` holds the model, `host` adds power and partitions, `kubelets` adds Leases, a pod and fencing, `agent` runs the agent,
//!   and `orders`, `membership` and `storage` run its orders step by step.
//! - Coordinators: `coordinator` is the process, `site` its disk, `failover` restores a second one, and `network` connects the agents.
//! - Scenarios: a `scenario` has a `cluster` and `goals`. The `operator` pursues them with `requests` and manual `interventions`, in spite
//!   of `faults`.
//! - Verdict: `checks` holds the invariants, `outcome` the result of the goals, `broken` the coordinators that must violate them, and
//!   `coverage` the operations and crash points that were reached.

mod agent;
#[cfg(test)]
mod broken;
mod checks;
mod cluster;
pub mod command;
mod coordinator;
mod coverage;
mod failover;
mod faults;
mod goals;
mod host;
mod interventions;
mod kubelets;
mod membership;
mod network;
mod operator;
mod orders;
mod outcome;
mod random;
mod requests;
mod scenario;
mod schedule;
mod site;
mod state;
mod storage;
mod trace;

#[cfg(test)]
mod tests;
