//! Machines of a Kubernetes cluster that die, or only seem to: a pod that must run once never runs twice, and is soon back.
//!
//! A small simulation of this one rule, as the clusters of the large one are of etcd alone. Real are what the coordinator makes of
//! reports, what the planner decides about dead nodes, and what an agent decides about the pods of its own. Machines, kubelets, the API
//! and the network are models. Messages take no time: one that is late makes a node stop its pods earlier, and the coordinator wait.
//!
//! - [`machine`]: an agent and its kubelet; [`api`]: what the cluster knows; [`view`]: what agents report of it;
//! - [`coordinator`]: decides; [`orders`]: does it; [`faults`]: what gets in the way; [`checks`]: what must hold.

mod api;
mod checks;
mod coordinator;
mod faults;
mod machine;
mod orders;
mod view;

use super::random::Random;
use super::trace::Trace;
use anyhow::Result;
use api::Api;
use checks::Truth;
use coordinator::{Coordinator, Decide};
use faults::Faults;
use machine::Machine;
use quorate_planner::quorum;

const CONTROL_PLANES: usize = 3;
const WORKERS: usize = 2;
/// When a schedule begins: everything has run for a while.
const BEGINS_MS: u64 = 1_000_000;
const STEP_MS: u64 = 100;

#[derive(Debug)]
pub struct Report {
    pub violation: Option<String>,
    pub lines: Vec<String>,
}

/// The time of a schedule, its chance, and what happened in it.
pub struct Run {
    now: u64,
    random: Random,
    /// One machine is lost, for long, and all else is well and quick.
    calm: bool,
    trace: Trace,
}

impl Run {
    fn say(&mut self, line: &str) {
        self.trace.add(self.now - BEGINS_MS, line);
    }

    /// A moment that is so far from now.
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

/// The coordinator decides by this: the planner's [`quorate_planner::dead::next`], or one that lacks a rule.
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
            now: BEGINS_MS,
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
        self.faults.strike(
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
            in_order_for_ms: self.faults.over_for_ms(self.run.now, &self.machines),
            taken_back: back && self.api.has_all() && self.coordinator.rests(),
        }
    }
}
