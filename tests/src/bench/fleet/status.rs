//! Read calls while all agents are connected: the throughput of a cluster's status, and the latency of listing all
//! nodes.

use super::figures;
use super::report::{Report, Subject};
use super::size::Setup;
use crate::loadgen::cluster;
use crate::loadgen::operator::Operator;
use anyhow::Result;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The number of connections, and of concurrent calls on each.
const CALLERS: usize = 4;
const CALLS: usize = 4;
const TIME: Duration = Duration::from_secs(5);
const LISTS: usize = 20;

pub fn measure(report: &mut Report, setup: &Setup) -> Result<()> {
    let coordinator = &setup.fleet.coordinator;
    let (address, access) = (coordinator.address.clone(), coordinator.access()?);
    // One thread, so that the callers do not compete with the coordinator for cores.
    let callers = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let took = callers.block_on(async move {
        let mut tasks = JoinSet::new();
        for _ in 0..CALLERS {
            let operator = Operator::dial(&address, access.clone()).await?;
            for _ in 0..CALLS {
                tasks.spawn(ask(operator.clone()));
            }
        }
        let mut all = Vec::new();
        while let Some(done) = tasks.join_next().await {
            all.extend(done??);
        }
        anyhow::Ok(all)
    })?;
    let (agents, subject) = (setup.agents(), Subject::Quorate);
    let rate = took.len() as f64 / TIME.as_secs_f64();
    report.one(&figures::STATUS, agents, subject, rate)?;
    report.times(&figures::STATUS_TIME, agents, subject, took)?;
    let operator = setup.fleet.operator.clone();
    let took = setup.fleet.block_on(list(operator))??;
    report.times(&figures::LIST, agents, subject, took)
}

async fn ask(operator: Operator) -> Result<Vec<Duration>> {
    let begun = Instant::now();
    let mut took = Vec::new();
    while begun.elapsed() < TIME {
        let asked = Instant::now();
        operator.status(cluster::NAME).await?;
        took.push(asked.elapsed());
    }
    Ok(took)
}

async fn list(operator: Operator) -> Result<Vec<Duration>> {
    let mut took = Vec::new();
    for _ in 0..LISTS {
        let asked = Instant::now();
        operator.nodes().await?;
        took.push(asked.elapsed());
    }
    Ok(took)
}
