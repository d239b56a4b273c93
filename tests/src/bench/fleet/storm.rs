//! The coordinator is killed with all agents connected, and starts again: how long until all are back, what that costs, and how the
//! first ones fare while the others still come.

use super::figures;
use super::heartbeats::{self, Heart};
use super::orders::Asker;
use super::report::{Report, Who};
use super::size::{Scene, each};
use anyhow::{Result, ensure};
use quorate_agent::identity::AgentIdentity;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Between orders, and between commands, each of which is a process: enough of them, and no load of their own.
const ORDER_EVERY: Duration = Duration::from_millis(10);
const COMMAND_EVERY: Duration = Duration::from_millis(200);
/// Reads a little, like most of what people ask.
const COMMAND: [&str; 2] = ["artifacts", "list"];
const LIMIT: Duration = Duration::from_secs(120);

pub fn measure(report: &mut Report, scene: &mut Scene) -> Result<()> {
    let (agents, who) = (scene.agents(), Who::Quorate);
    let presence = Arc::clone(&scene.fleet.presence);
    let before = presence.entered();
    let early = heartbeats::enrol(&scene.fleet, "early", 1)?.remove(0);
    let begun = Instant::now();
    scene.fleet.coordinator.crash()?;
    let fleet = &scene.fleet;
    let (over, wait) = watch::channel(None);
    fleet.spawn(async move {
        presence.returned(before, agents).await;
        over.send_replace(Some(begun.elapsed()));
    })?;
    let orders = fleet.spawn(ask(Asker::new(fleet)?, wait.clone()))?;
    let beats = fleet.spawn(beat(early, wait.clone()))?;
    let mut commands = Vec::new();
    let wall = loop {
        if let Some(wall) = *wait.borrow() {
            break wall;
        }
        ensure!(
            begun.elapsed() < LIMIT,
            "{} agents are back; the coordinator's log ends with: {}",
            fleet.presence.there(),
            fleet.coordinator.log_tail()
        );
        let asked = Instant::now();
        // At first nobody listens.
        if fleet.coordinator.quorate(&COMMAND).is_ok() {
            commands.push(asked.elapsed());
        }
        std::thread::sleep(COMMAND_EVERY);
    };
    let cpu = fleet.coordinator.usage()?.cpu;
    report.one(&figures::STORM, agents, who, wall.as_secs_f64())?;
    report.one(&figures::STORM_CPU, agents, who, each(cpu, agents))?;
    let orders = fleet.block_on(orders)??;
    report.times(&figures::STORM_ORDER, agents, who, orders)?;
    report.times(&figures::STORM_COMMAND, agents, who, commands)?;
    let answered = fleet.block_on(beats)???;
    report.times(&figures::STORM_HEARTBEAT, agents, who, answered)
}

/// Until the storm is over. The members of the cluster come back in it like all others, and until then nobody signs.
async fn ask(asker: Asker, over: watch::Receiver<Option<Duration>>) -> Vec<Duration> {
    let mut took = Vec::new();
    while over.borrow().is_none() {
        took.extend(asker.ask().await.ok());
        tokio::time::sleep(ORDER_EVERY).await;
    }
    took
}

/// Of one that is in early. The crowd's own would tell how long they wait for each other.
async fn beat(
    identity: AgentIdentity,
    over: watch::Receiver<Option<Duration>>,
) -> Result<Vec<Duration>> {
    let (mut heart, mut took) = (None, Vec::new());
    while over.borrow().is_none() {
        match &mut heart {
            None => heart = Heart::open(&identity).await.ok(),
            Some(heart) => took.push(heart.beat().await?),
        }
        tokio::time::sleep(ORDER_EVERY).await;
    }
    ensure!(!took.is_empty(), "no heartbeat was answered meanwhile");
    Ok(took)
}
