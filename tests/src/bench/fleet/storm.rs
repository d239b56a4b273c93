//! Kills and restarts the coordinator with all agents connected. Measures the time and CPU until all have reconnected,
//! and the latency for those that reconnect first.

use super::figures;
use super::heartbeats::{self, HeartbeatSession};
use super::orders::Signer;
use super::report::{Report, Subject};
use super::size::{Setup, each};
use anyhow::{Result, ensure};
use quorate_agent::state::identity::AgentIdentity;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The pauses between orders and between CLI processes, which give enough samples without adding load.
const ORDER_EVERY: Duration = Duration::from_millis(10);
const COMMAND_EVERY: Duration = Duration::from_millis(200);
/// A small read, like most user commands.
const COMMAND: [&str; 2] = ["artifacts", "list"];
const LIMIT: Duration = Duration::from_secs(120);

pub fn measure(report: &mut Report, setup: &mut Setup) -> Result<()> {
    let (agents, subject) = (setup.agents(), Subject::Quorate);
    let presence = Arc::clone(&setup.fleet.presence);
    let before = presence.entered();
    let early = heartbeats::enroll(&setup.fleet, "early", 1)?.remove(0);
    let begun = Instant::now();
    setup.fleet.coordinator.crash()?;
    let fleet = &setup.fleet;
    let (over, wait) = watch::channel(None);
    fleet.spawn(async move {
        presence.returned(before, agents).await;
        over.send_replace(Some(begun.elapsed()));
    })?;
    let orders = fleet.spawn(ask(Signer::new(fleet)?, wait.clone()))?;
    let beats = fleet.spawn(beat(early, wait.clone()))?;
    let mut commands = Vec::new();
    let wall = loop {
        if let Some(wall) = *wait.borrow() {
            break wall;
        }
        ensure!(
            begun.elapsed() < LIMIT,
            "only {} agents have reconnected; the coordinator's log ends with: {}",
            fleet.presence.there(),
            fleet.coordinator.log_tail()
        );
        let asked = Instant::now();
        // Commands fail until the coordinator listens again.
        if fleet.coordinator.quorate(&COMMAND).is_ok() {
            commands.push(asked.elapsed());
        }
        std::thread::sleep(COMMAND_EVERY);
    };
    let cpu = fleet.coordinator.usage()?.cpu;
    report.one(&figures::STORM, agents, subject, wall.as_secs_f64())?;
    report.one(&figures::STORM_CPU, agents, subject, each(cpu, agents))?;
    let orders = fleet.block_on(orders)??;
    report.times(&figures::STORM_ORDER, agents, subject, orders)?;
    report.times(&figures::STORM_COMMAND, agents, subject, commands)?;
    let answered = fleet.block_on(beats)???;
    report.times(&figures::STORM_HEARTBEAT, agents, subject, answered)
}

/// Sends orders until all agents have reconnected. Orders fail until one of the cluster's members is back.
async fn ask(signer: Signer, over: watch::Receiver<Option<Duration>>) -> Vec<Duration> {
    let mut took = Vec::new();
    while over.borrow().is_none() {
        took.extend(signer.sign().await.ok());
        tokio::time::sleep(ORDER_EVERY).await;
    }
    took
}

/// Times the heartbeats of a separate agent that reconnects early. Those of the fleet would measure the load
/// generator's own queueing.
async fn beat(
    identity: AgentIdentity,
    over: watch::Receiver<Option<Duration>>,
) -> Result<Vec<Duration>> {
    let (mut session, mut took) = (None, Vec::new());
    while over.borrow().is_none() {
        match &mut session {
            None => session = HeartbeatSession::open(&identity).await.ok(),
            Some(session) => took.push(session.beat().await?),
        }
        tokio::time::sleep(ORDER_EVERY).await;
    }
    ensure!(!took.is_empty(), "no heartbeat was answered meanwhile");
    Ok(took)
}
