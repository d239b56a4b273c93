//! Many small clusters on one coordinator: their idle cost and the coordinator's latency.

use super::heartbeats::busy;
use super::orders::{ORDERS, Signer};
use super::report::{Report, Subject};
use super::{MIB, SETTLED, figures};
use crate::loadgen::cluster::{self, CONTROL_PLANES};
use crate::loadgen::fleet::Node;
use crate::loadgen::operator::Operator;
use crate::loadgen::{Durations, Fleet, World};
use anyhow::{Context, Result, ensure};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Nodes per cluster, including three control planes.
const NODES: usize = 10;
/// The connections that form the clusters, and the clusters in progress on each. Most of the time is spent waiting for
/// etcd to be stable.
const CALLERS: usize = 8;
const AT_ONCE: usize = 32;
/// No cluster is started later, so that this part ends within 90 seconds.
const FORMING: Duration = Duration::from_secs(30);
/// The limit for forming one cluster alongside the others.
const FORMED: Duration = Duration::from_secs(60);
/// The numbers of status calls for one cluster, and for all clusters.
const STATUSES: usize = 1_000;
const LISTS: usize = 5;

struct Cluster {
    name: String,
    nodes: Vec<Node>,
    world: Arc<World>,
}

impl Cluster {
    fn new(number: usize) -> Self {
        let (name, nodes) = cluster::of_many(number, NODES - CONTROL_PLANES);
        Cluster {
            name,
            nodes,
            world: Arc::new(World::new(Durations::AT_ONCE)),
        }
    }

    /// Returns None if it is too late to start.
    async fn form(
        self,
        operator: Operator,
        permits: Arc<Semaphore>,
        begun: Instant,
    ) -> Result<Option<Self>> {
        let _permit = permits.acquire_owned().await?;
        if begun.elapsed() > FORMING {
            return Ok(None);
        }
        let file = cluster::file_of(&self.name, &self.nodes, 0);
        let formed = operator.apply(&file, FORMED).await;
        formed.with_context(|| format!("forming {}", self.name))?;
        Ok(Some(self))
    }
}

pub fn measure(report: &mut Report, agents: usize) -> Result<()> {
    let mut fleet = Fleet::start(Durations::AT_ONCE)?;
    let clusters: Vec<Cluster> = (0..agents / NODES).map(Cluster::new).collect();
    let worlds = clusters.iter();
    let worlds = worlds.map(|it| (Arc::clone(&it.world), it.nodes.as_slice()));
    fleet.add_to(&worlds.collect::<Vec<_>>())?;
    let (agents, subject) = (clusters.len() * NODES, Subject::Quorate);
    let clusters = form(&fleet, clusters)?;
    ensure!(!clusters.is_empty(), "no cluster was formed in time");
    report.one(&figures::CLUSTERS, agents, subject, clusters.len() as f64)?;
    sleep(SETTLED);
    let rest = busy(&fleet)? * 100.0;
    report.one(&figures::CLUSTERS_REST, agents, subject, rest)?;
    let resident = fleet.coordinator.usage()?.resident as f64 / MIB;
    let memory = resident * 1000.0 / agents as f64;
    report.one(&figures::CLUSTERS_MEMORY, agents, subject, memory)?;
    let signer = Signer::new(&fleet)?;
    let signers = clusters.iter().map(|it| signer.of(&it.name, &it.world));
    let took = fleet.block_on(ask(signers.collect()))??;
    report.times(&figures::CLUSTERS_ORDER, agents, subject, took)?;
    let names = clusters.into_iter().map(|it| it.name).collect();
    let (one, all) = fleet.block_on(status_latencies(fleet.operator.clone(), names))??;
    report.times(&figures::CLUSTERS_ONE, agents, subject, one)?;
    report.times(&figures::CLUSTERS_ALL, agents, subject, all)
}

/// Returns the clusters that were formed. The agents of the others stay connected.
fn form(fleet: &Fleet, clusters: Vec<Cluster>) -> Result<Vec<Cluster>> {
    let coordinator = &fleet.coordinator;
    let (address, access) = (coordinator.address.clone(), coordinator.access()?);
    fleet.block_on(async move {
        let mut callers = Vec::new();
        for _ in 0..CALLERS {
            let operator = Operator::dial(&address, access.clone()).await?;
            callers.push((operator, Arc::new(Semaphore::new(AT_ONCE))));
        }
        let (begun, mut tasks) = (Instant::now(), JoinSet::new());
        for (cluster, (operator, permits)) in clusters.into_iter().zip(callers.iter().cycle()) {
            tasks.spawn(cluster.form(operator.clone(), Arc::clone(permits), begun));
        }
        let mut formed = Vec::new();
        while let Some(done) = tasks.join_next().await {
            formed.extend(done??);
        }
        anyhow::Ok(formed)
    })?
}

async fn ask(signers: Vec<Signer>) -> Result<Vec<Duration>> {
    let mut took = Vec::with_capacity(ORDERS);
    for signer in signers.iter().cycle().take(ORDERS) {
        took.push(signer.sign().await?);
    }
    Ok(took)
}

/// The latencies of the status of one cluster, and of all clusters.
async fn status_latencies(
    operator: Operator,
    names: Vec<String>,
) -> Result<(Vec<Duration>, Vec<Duration>)> {
    let (mut one, mut all) = (Vec::new(), Vec::new());
    for name in names.iter().cycle().take(STATUSES) {
        let asked = Instant::now();
        operator.status(name).await?;
        one.push(asked.elapsed());
    }
    for _ in 0..LISTS {
        let asked = Instant::now();
        let shown = operator.statuses().await?;
        all.push(asked.elapsed());
        ensure!(
            shown.len() >= names.len(),
            "the status lists only {} clusters",
            shown.len()
        );
    }
    Ok((one, all))
}
