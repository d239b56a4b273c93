//! Fleets of several sizes: what their sessions cost, and what it costs to make a cluster of them.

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

/// A fleet that is connected, and whose control planes are a cluster. Its workers are yet to join.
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

    /// Makes the first so many nodes the cluster.
    fn apply(&self, nodes: usize) -> Result<()> {
        let file = cluster::file(&self.nodes[..nodes], 0);
        let operator = self.fleet.operator.clone();
        self.fleet
            .block_on(async move { operator.apply(&file, JOINED).await })?
    }
}

/// Clusters of a hundredth, a tenth and half of the agents: in each a worker is to cost the same.
pub fn growth(report: &mut Report, agents: usize) -> Result<()> {
    let few = join(report, agents / 100)?;
    join(report, agents / 10)?;
    let many = join(report, agents / 2)?;
    report.one(&figures::JOIN_GROWTH, agents / 2, Who::Quorate, many / few)
}

/// Has all workers join at once. Returns what each has cost.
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
    look(report, &scene.fleet, agents)?;
    Ok(cpu)
}

/// What people ask of a cluster of that size.
fn look(report: &mut Report, fleet: &Fleet, agents: usize) -> Result<()> {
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

/// Milliseconds.
pub fn each(time: Duration, count: usize) -> f64 {
    time.as_secs_f64() * 1000.0 / count as f64
}
