//! Deterministic simulation. The real engine, planner and store of the coordinator, and the real runner, inbox and journal of the
//! agents, run in one thread and in virtual time. Nodes, etcd and Kubernetes are [`quorate_model`]; disks and the network are simulated here.
//! A seed determines the whole schedule.
//!
//! - Running: `schedule` runs one seed and [`command`] many; `trace` and `random` serve them.
//! - Nodes: the `World` holds the model, and `state` has its basic methods. `host` adds power and partitions, `kubelets` adds Leases, a pod
//!   and fencing, and `storage` the answers to storage checks. `agent` runs the agent, and its orders step by step.
//! - Coordinators: `coordinator` is the process, `site` its disk, `failover` restores a second one, and `network` connects the agents.
//!   `standbys` has schedules of its own for the operations on them.
//! - Scenarios: a `scenario` has a `cluster` and `goals`. The `operator` pursues them with `requests` and manual `interventions`, in spite
//!   of `faults`. Some end with an `absence` of the operator, and some have an `upgrade` of quorate.
//! - A vendor's `application` has schedules of its own, in which a `customer` takes the operator's place.
//! - So has a cluster with volumes, whose `owner` moves and replaces their data.
//! - The [`restore_points`] have schedules of their own, which last weeks and have no agents.
//! - Verdict: `checks` holds the invariants, `outcome` the result of the goals, `broken` the coordinators that must violate them, and
//!   `coverage` the operations and crash points that were reached.

mod absence;
mod agent;
mod application;
#[cfg(test)]
mod broken;
mod checks;
mod cluster;
pub mod command;
mod coordinator;
mod coverage;
mod customer;
mod failover;
mod faults;
mod fence;
mod fencing;
mod goals;
mod host;
mod interventions;
mod kubelets;
mod network;
mod operator;
mod outcome;
mod owner;
mod random;
mod requests;
pub mod restore_points;
mod scenario;
mod schedule;
mod site;
#[cfg(test)]
mod standbys;
mod state;
mod storage;
mod trace;
mod upgrade;

#[cfg(test)]
mod tests;

use application::Application;
use checks::Checks;
use cluster::Policy;
use goals::Operation;
use host::Host;
use network::Sessions;
use quorate_model::Model;
use random::Random;
use site::{SITES, Site, Trigger};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;
use storage::Answer;
use tokio::sync::watch;
use tokio::time::Instant;
use trace::Trace;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

struct World {
    state: Mutex<State>,
    start: Instant,
    folder: PathBuf,
    pub sites: [Site; SITES],
    /// The site of the coordinator that operators call. There is none during a failover.
    pub active: watch::Sender<Option<usize>>,
    /// The number of coordinator addresses that agents know.
    pub addresses: usize,
    /// Several coordinators share the disk of the first site, which stands for their etcd.
    pub has_standbys: bool,
    pub policy: Policy,
    /// Counts the steps of orders on all machines.
    pub steps: Trigger,
}

struct State {
    pub model: Model<Host>,
    pub random: Random,
    pub trace: Trace,
    pub checks: Checks,
    /// It stays empty unless the schedule has a customer.
    pub application: Application,
    pub sessions: [Sessions; SITES],
    /// How often each fault was injected.
    pub faults: BTreeMap<&'static str, u64>,
    pub faults_over: bool,
    /// The coordinator has been upgraded, and runs the controller of agents.
    pub is_upgraded: bool,
    pub completed: Vec<Operation>,
    /// The elapsed time at which the operator began to pursue the current goal.
    pub goal_since_ms: u64,
    /// A StatefulSet keeps one pod running, on any node.
    pub has_stateful_set: bool,
    pub storage: Answer,
    /// The members that were added by hand and then forgotten.
    pub orphans: BTreeSet<u64>,
    /// The machine on which [`World::steps`] fired last.
    pub triggered_on: String,
    /// How often an order fails without a reason.
    pub failures_per_mille: u64,
    /// How often a message arrives twice.
    pub duplicates_per_mille: u64,
    /// Agents send periodic reports at most this often, which makes a schedule much cheaper.
    pub least_report_ms: u32,
}

const POLL: Duration = Duration::from_millis(700);
