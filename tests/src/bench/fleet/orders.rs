//! Order latency, from the API call to the node. Callers and agents share a process, so one clock measures both ends.

use super::figures::{self, Figure};
use super::report::{Report, Subject};
use super::size::Setup;
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use crate::loadgen::cluster_state::Role;
use crate::loadgen::operator::Operator;
use crate::loadgen::{Durations, Fleet, World};
use anyhow::{Context, Result};
use quorate_pki::KeyRequest;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

pub const ORDERS: usize = 1_000;
const ONE: &str = "sign-client";
/// The first order of each node that is to join.
const ALL: &str = "preflight";
const ARRIVES: Duration = Duration::from_secs(60);

/// Has a cluster sign a user certificate, which writes an audit entry to disk and then sends an order to a member.
#[derive(Clone)]
pub struct Signer {
    operator: Operator,
    cluster: String,
    world: Arc<World>,
    key: Arc<KeyRequest>,
}

impl Signer {
    pub fn new(fleet: &Fleet) -> Result<Self> {
        Ok(Signer {
            operator: fleet.operator.clone(),
            cluster: cluster::NAME.to_owned(),
            world: Arc::clone(&fleet.world),
            key: Arc::new(KeyRequest::generate()?),
        })
    }

    /// The same client for another cluster.
    pub fn of(&self, cluster: &str, world: &Arc<World>) -> Self {
        Signer {
            cluster: cluster.to_owned(),
            world: Arc::clone(world),
            ..self.clone()
        }
    }

    /// Returns the time from the call until the order arrived.
    pub async fn sign(&self) -> Result<Duration> {
        self.world.arrivals.take(ONE);
        let begun = Instant::now();
        self.operator.sign(&self.cluster, &self.key).await?;
        let arrived = self.world.arrivals.take(ONE);
        let arrived = arrived.first().context("signed without an order")?;
        Ok(arrived.saturating_duration_since(begun))
    }

    pub async fn sign_repeatedly(&self, count: usize) -> Result<Vec<Duration>> {
        let mut took = Vec::with_capacity(count);
        for _ in 0..count {
            took.push(self.sign().await?);
        }
        Ok(took)
    }
}

pub fn one_by_one(report: &mut Report, setup: &Setup, figure: &'static Figure) -> Result<()> {
    let signer = Signer::new(&setup.fleet)?;
    let took = setup
        .fleet
        .block_on(async move { signer.sign_repeatedly(ORDERS).await })??;
    report.times(figure, setup.agents(), Subject::Quorate, took)
}

/// Sends each node its own persisted order, by applying a new cluster of all workers. Only the first order of each node
/// is awaited.
pub fn to_all(report: &mut Report, setup: &Setup) -> Result<()> {
    let (operator, world) = (setup.fleet.operator.clone(), Arc::clone(&setup.fleet.world));
    let mut nodes = setup.nodes[CONTROL_PLANES..].to_vec();
    nodes[0].role = Role::Member;
    let file = cluster::file_of("all", &nodes, 0);
    // Like the peers' clients, the agents send no result during the measurement.
    world.take(Durations::Every(ARRIVES));
    world.arrivals.take(ALL);
    let (asked, taken, last) = setup.fleet.block_on(async move {
        let (_, asked) = operator.begin(&file).await?;
        let taken = Instant::now();
        let arrived = timeout(ARRIVES, world.arrivals.all(ALL, nodes.len())).await;
        let arrived = arrived.context("not every node got its order")?;
        let first = arrived.iter().min().context("no nodes")?;
        anyhow::Ok((
            asked,
            taken.min(*first),
            *arrived.iter().max().unwrap_or(first),
        ))
    })??;
    for (figure, from) in [
        (&figures::BROADCAST, asked),
        (&figures::BROADCAST_TAKEN, taken),
    ] {
        let seconds = last.saturating_duration_since(from).as_secs_f64();
        report.one(figure, setup.agents(), Subject::Quorate, seconds)?;
    }
    Ok(())
}
