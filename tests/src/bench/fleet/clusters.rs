//! Many small clusters before one coordinator: what they cost while nothing happens, and how quick it stays.

use super::heartbeats::busy;
use super::orders::{Asker, ORDERS};
use super::report::{Report, Who};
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

/// Of each cluster, three control planes among them.
const NODES: usize = 10;
/// Whoever forms them: connections, and the clusters that each has under way. Most of that time is a wait for etcd to be stable.
const CALLERS: usize = 8;
const AT_ONCE: usize = 32;
/// No cluster is begun later, so that all of this is over in a minute and a half.
const FORMING: Duration = Duration::from_secs(30);
/// For one of them, beside all others.
const FORMED: Duration = Duration::from_secs(60);
/// Of one cluster, and of all.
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

    /// None: it is too late to begin.
    async fn form(
        self,
        operator: Operator,
        places: Arc<Semaphore>,
        begun: Instant,
    ) -> Result<Option<Self>> {
        let _place = places.acquire_owned().await?;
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
    let (agents, who) = (clusters.len() * NODES, Who::Quorate);
    let clusters = form(&fleet, clusters)?;
    ensure!(!clusters.is_empty(), "no cluster was formed in time");
    report.one(&figures::CLUSTERS, agents, who, clusters.len() as f64)?;
    sleep(SETTLED);
    let rest = busy(&fleet)? * 100.0;
    report.one(&figures::CLUSTERS_REST, agents, who, rest)?;
    let resident = fleet.coordinator.usage()?.resident as f64 / MIB;
    let memory = resident * 1000.0 / agents as f64;
    report.one(&figures::CLUSTERS_MEMORY, agents, who, memory)?;
    let asker = Asker::new(&fleet)?;
    let askers = clusters.iter().map(|it| asker.of(&it.name, &it.world));
    let took = fleet.block_on(ask(askers.collect()))??;
    report.times(&figures::CLUSTERS_ORDER, agents, who, took)?;
    let names = clusters.into_iter().map(|it| it.name).collect();
    let (one, all) = fleet.block_on(look(fleet.operator.clone(), names))??;
    report.times(&figures::CLUSTERS_ONE, agents, who, one)?;
    report.times(&figures::CLUSTERS_ALL, agents, who, all)
}

/// Returns those that are formed; the agents of the others are connected all the same.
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
        for (cluster, (operator, places)) in clusters.into_iter().zip(callers.iter().cycle()) {
            tasks.spawn(cluster.form(operator.clone(), Arc::clone(places), begun));
        }
        let mut formed = Vec::new();
        while let Some(done) = tasks.join_next().await {
            formed.extend(done??);
        }
        anyhow::Ok(formed)
    })?
}

async fn ask(askers: Vec<Asker>) -> Result<Vec<Duration>> {
    let mut took = Vec::with_capacity(ORDERS);
    for asker in askers.iter().cycle().take(ORDERS) {
        took.push(asker.ask().await?);
    }
    Ok(took)
}

/// How long the status of one cluster takes, and that of all.
async fn look(operator: Operator, names: Vec<String>) -> Result<(Vec<Duration>, Vec<Duration>)> {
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
        ensure!(shown.len() >= names.len(), "{} are shown", shown.len());
    }
    Ok((one, all))
}
