//! Nodes of a Kubernetes cluster die, or only seem to. A pod that must run once never runs twice, and is soon running again.
//!
//! This is a small simulation of that one rule. The coordinator's reading of reports, the planner's decisions about dead nodes and the
//! agent's fencing decisions are real. Machines, kubelets, the API and the network are modelled. Messages take no time: a late one would
//! only make a node stop its pods earlier, or the coordinator wait longer.
//!
//! [`machine`] is an agent with its kubelet, [`api`] the cluster's objects, and [`report`] what agents see of them. [`coordinator`]
//! decides, [`orders`] act, [`faults`] interfere, and [`checks`] holds the invariants.

mod api;
mod checks;
mod coordinator;
mod faults;
mod machine;
mod orders;
mod report;

use super::random::Random;
use super::trace::Trace;
use anyhow::Result;
use api::Api;
use checks::Truth;
use coordinator::{Coordinator, Decide};
use faults::Faults;
use machine::Machine;
use quorate_planner::safety::quorum;

const CONTROL_PLANES: usize = 3;
const WORKERS: usize = 2;
/// A schedule begins after everything has run for a while.
const START_MS: u64 = 1_000_000;
const STEP_MS: u64 = 100;

#[derive(Debug)]
pub struct Report {
    pub violation: Option<String>,
    pub lines: Vec<String>,
}

/// The clock, the random number generator and the trace of a schedule.
pub struct Run {
    now: u64,
    random: Random,
    /// One machine is lost for a long time, and everything else is healthy and fast.
    calm: bool,
    trace: Trace,
}

impl Run {
    fn trace(&mut self, line: &str) {
        self.trace.add(self.now - START_MS, line);
    }

    /// A random time in this range from now.
    fn later(&mut self, (low_ms, high_ms): (u64, u64)) -> u64 {
        self.now + self.random.between(low_ms, high_ms)
    }
}

struct World {
    run: Run,
    machines: Vec<Machine>,
    api: Api,
    coordinator: Coordinator,
    faults: Faults,
}

/// `decide` is the planner's [`quorate_planner::controllers::dead::next`], or a variant that lacks a rule.
pub fn run(seed: u64, decide: Decide, keep_trace: bool) -> Result<Report> {
    let mut world = World::new(seed, decide, keep_trace)?;
    let violation = loop {
        world.step();
        let truth = world.truth();
        let violation = checks::broken(&truth);
        if violation.is_some() || truth.is_over() {
            break violation;
        }
    };
    Ok(Report {
        violation,
        lines: world.run.trace.take_lines(),
    })
}

impl World {
    fn new(seed: u64, decide: Decide, keep_trace: bool) -> Result<Self> {
        let mut random = Random::new(seed ^ 5);
        let mut run = Run {
            now: START_MS,
            calm: random.chance(250),
            random,
            trace: Trace::new(keep_trace),
        };
        let coordinator = Coordinator::new(decide, &mut run)?;
        let fence_ms = coordinator.fence_ms();
        let nodes = CONTROL_PLANES + WORKERS;
        Ok(World {
            machines: (0..nodes)
                .map(|at| Machine::new(at, fence_ms, &mut run))
                .collect(),
            api: Api::new(&mut run),
            faults: Faults::new(coordinator.policy(), &mut run),
            coordinator,
            run,
        })
    }

    fn step(&mut self) {
        self.run.now += STEP_MS;
        self.faults.inject(
            &mut self.run,
            &mut self.machines,
            &self.api,
            &mut self.coordinator,
        );
        let now = self.run.now;
        let members = self.machines.iter().take(CONTROL_PLANES);
        let connected = members.filter(|it| it.reaches_others(now)).count();
        let serves = connected >= quorum::quorum(CONTROL_PLANES);
        for machine in &mut self.machines {
            let reached = serves && machine.reaches_others(now);
            let api = reached.then_some(&mut self.api);
            if machine.step(&mut self.run, api) {
                self.coordinator.hear(machine, now);
            }
        }
        if serves {
            self.api.schedule(&mut self.run);
        }
        let api = serves.then_some(&mut self.api);
        self.coordinator.step(&mut self.run, &self.machines, api);
    }

    fn truth(&self) -> Truth<'_> {
        let runs = self.machines.iter().filter(|it| it.runs_pod());
        let back = self.machines.iter().all(Machine::may_run_pods);
        Truth {
            runs_on: runs.map(|it| it.name.as_str()).collect(),
            lost: self.faults.lost(self.run.now),
            fault_free_for_ms: self.faults.over_for_ms(self.run.now, &self.machines),
            all_in_service: back && self.api.all_in_service() && self.coordinator.is_idle(),
        }
    }
}
