//! Fleets of several sizes: the cost of their sessions, and of joining them into a cluster.

use super::report::{Report, Who};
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
pub struct Scene {
    pub fleet: Fleet,
    pub nodes: Vec<Node>,
}

impl Scene {
    pub fn new(report: &mut Report, agents: usize) -> Result<Self> {
        let mut fleet = Fleet::start(Durations::AT_ONCE)?;
        let nodes = cluster::nodes(agents - CONTROL_PLANES);
        let enrolment = fleet.add(&nodes)?;
        let rate = agents as f64 / enrolment.wall.as_secs_f64();
        report.one(&figures::ENROLMENTS, agents, Who::Quorate, rate)?;
        let cpu = each(enrolment.cpu, agents);
        report.one(&figures::ENROLMENT_CPU, agents, Who::Quorate, cpu)?;
        sleep(SETTLED);
        let resident = fleet.coordinator.usage()?.resident as f64 / MIB;
        let memory = resident * 1000.0 / agents as f64;
        report.one(&figures::MEMORY, agents, Who::Quorate, memory)?;
        let scene = Scene { fleet, nodes };
        scene.apply(CONTROL_PLANES)?;
        Ok(scene)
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
    report.one(&figures::JOIN_GROWTH, agents / 2, Who::Quorate, many / few)
}

/// Joins all workers at once, and returns the CPU milliseconds per worker.
fn join(report: &mut Report, agents: usize) -> Result<f64> {
    let scene = Scene::new(report, agents)?;
    let coordinator = &scene.fleet.coordinator;
    let (begun, before) = (Instant::now(), coordinator.usage()?.cpu);
    scene.apply(agents)?;
    let wall = begun.elapsed().as_secs_f64();
    let cpu = coordinator.usage()?.cpu.saturating_sub(before);
    report.one(&figures::JOIN_WALL, agents, Who::Quorate, wall)?;
    let cpu = each(cpu, agents - CONTROL_PLANES);
    report.one(&figures::JOIN_CPU, agents, Who::Quorate, cpu)?;
    time_queries(report, &scene.fleet, agents)?;
    Ok(cpu)
}

/// Times `status` and `check` for a cluster of this size.
fn time_queries(report: &mut Report, fleet: &Fleet, agents: usize) -> Result<()> {
    let (operator, begun) = (fleet.operator.clone(), Instant::now());
    fleet.block_on(async move { operator.statuses().await })??;
    report.one(
        &figures::LARGE_STATUS,
        agents,
        Who::Quorate,
        each(begun.elapsed(), 1),
    )?;
    let (operator, begun) = (fleet.operator.clone(), Instant::now());
    let answered = fleet.block_on(async move { operator.check().await })??;
    ensure!(answered == agents, "{answered} of {agents} were checked");
    report.one(
        &figures::LARGE_CHECK,
        agents,
        Who::Quorate,
        each(begun.elapsed(), 1),
    )
}

/// Milliseconds per item.
pub fn each(time: Duration, count: usize) -> f64 {
    time.as_secs_f64() * 1000.0 / count as f64
}
