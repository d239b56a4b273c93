//! Fleets of several sizes: the cost of their sessions, and of joining them into a cluster.

use super::report::{Report, Subject};
use super::{MIB, SETTLED, figures};
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use crate::loadgen::fleet::Node;
use crate::loadgen::{Durations, Fleet};
use anyhow::{Result, ensure};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Thousands of joins, with orders that take no time.
const JOINED: Duration = Duration::from_secs(180);

/// A connected fleet whose control planes form a cluster. Its workers have not joined yet.
pub struct Setup {
    pub fleet: Fleet,
    pub nodes: Vec<Node>,
}

impl Setup {
    pub fn new(report: &mut Report, agents: usize) -> Result<Self> {
        let mut fleet = Fleet::start(Durations::AT_ONCE)?;
        let nodes = cluster::nodes(agents - CONTROL_PLANES);
        let enrollment = fleet.add(&nodes)?;
        let rate = agents as f64 / enrollment.wall.as_secs_f64();
        report.one(&figures::ENROLMENTS, agents, Subject::Quorate, rate)?;
        let cpu = each(enrollment.cpu, agents);
        report.one(&figures::ENROLLMENT_CPU, agents, Subject::Quorate, cpu)?;
        sleep(SETTLED);
        let resident = fleet.coordinator.usage()?.resident as f64 / MIB;
        let memory = resident * 1000.0 / agents as f64;
        report.one(&figures::MEMORY, agents, Subject::Quorate, memory)?;
        let setup = Setup { fleet, nodes };
        setup.apply(CONTROL_PLANES)?;
        Ok(setup)
    }

    pub fn agents(&self) -> usize {
        self.nodes.len()
    }

    /// Applies a cluster of the first `nodes` nodes.
    fn apply(&self, nodes: usize) -> Result<()> {
        let file = cluster::file(&self.nodes[..nodes], 0);
        let operator = self.fleet.operator.clone();
        self.fleet
            .block_on(async move { operator.apply(&file, JOINED).await })?
    }
}

/// Measures clusters with 1 %, 10 % and 50 % of the agents. The cost per worker should be the same in each.
pub fn growth(report: &mut Report, agents: usize) -> Result<()> {
    let few = join(report, agents / 100)?;
    join(report, agents / 10)?;
    let many = join(report, agents / 2)?;
    report.one(
        &figures::JOIN_GROWTH,
        agents / 2,
        Subject::Quorate,
        many / few,
    )
}

/// Joins all workers at once, and returns the CPU milliseconds per worker.
fn join(report: &mut Report, agents: usize) -> Result<f64> {
    let setup = Setup::new(report, agents)?;
    let coordinator = &setup.fleet.coordinator;
    let (begun, before) = (Instant::now(), coordinator.usage()?.cpu);
    setup.apply(agents)?;
    let wall = begun.elapsed().as_secs_f64();
    let cpu = coordinator.usage()?.cpu.saturating_sub(before);
    report.one(&figures::JOIN_WALL, agents, Subject::Quorate, wall)?;
    let cpu = each(cpu, agents - CONTROL_PLANES);
    report.one(&figures::JOIN_CPU, agents, Subject::Quorate, cpu)?;
    time_queries(report, &setup.fleet, agents)?;
    Ok(cpu)
}

/// Times `status` and `check` for a cluster of this size.
fn time_queries(report: &mut Report, fleet: &Fleet, agents: usize) -> Result<()> {
    let (operator, begun) = (fleet.operator.clone(), Instant::now());
    fleet.block_on(async move { operator.statuses().await })??;
    report.one(
        &figures::LARGE_STATUS,
        agents,
        Subject::Quorate,
        each(begun.elapsed(), 1),
    )?;
    let (operator, begun) = (fleet.operator.clone(), Instant::now());
    let answered = fleet.block_on(async move { operator.check().await })??;
    ensure!(answered == agents, "{answered} of {agents} were checked");
    report.one(
        &figures::LARGE_CHECK,
        agents,
        Subject::Quorate,
        each(begun.elapsed(), 1),
    )
}

/// Milliseconds per item.
pub fn each(time: Duration, count: usize) -> f64 {
    time.as_secs_f64() * 1000.0 / count as f64
}
