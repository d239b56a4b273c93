//! Deterministic simulation: the real coordinator engine, planner and store, and the real agents' runner, inbox and journal, in one
//! thread and in virtual time, over machines, a network, a disk and an etcd that are models. Everything follows from a seed.
//! Not to be confused with [`crate::loadgen`], which puts simulated agents before a real coordinator process to measure it.
//!
//! - [`schedule`]: one run; [`command`]: many of them; [`trace`]: what happened; [`log`]: what was logged; [`random`]: all chance;
//! - [`world`]: the truth, [`machine`]: what survives what, [`etcd`]: membership as etcd has it, [`processes`]: who runs and leads;
//! - [`coordinator`]: its process, [`seat`]: where it runs, [`moving`]: a second one; [`agent`]: an agent's process, [`link`]: the network
//!   between them;
//! - [`orders`], [`calls`], [`units`], [`recovery`]: what orders do, [`view`]: what agents see;
//! - [`wish`]: what is wanted, [`operator`]: who asks for it, [`hands`]: and sees to machines, [`faults`]: what gets in the way,
//!   [`storage`]: who may hold a node back;
//! - [`checks`]: what must hold, [`broken`]: coordinators for which it does not, and [`coverage`]: what crashes have fallen into;
//! - [`pods`]: a small simulation of its own, of machines that die or seem to, and of what they run.

mod agent;
pub mod broken;
mod calls;
mod checks;
pub mod command;
mod coordinator;
mod coverage;
mod etcd;
mod faults;
mod hands;
mod link;
mod log;
mod machine;
mod moving;
mod operator;
mod orders;
mod pods;
mod processes;
mod random;
mod recovery;
pub mod schedule;
mod seat;
mod storage;
mod trace;
mod units;
mod view;
pub mod wish;
mod world;

#[cfg(test)]
mod tests;
