//! The services of a machine: started, stopped, and kept down with a whole cluster.

use super::machine::{Data, Options};
use super::orders::{Died, Step, Worker, require};
use quorate_agent::orders::etcd::data::{self, Decision};
use quorate_agent::orders::etcd::environment::{Identity, Start};
use quorate_proto::v1::*;

/// A unit that was started again this often has failed.
const FORGIVEN: u32 = 3;
const POLL_MS: u64 = 100;

/// The agent's own rule on the data it finds, then the unit, then until etcd answers.
pub async fn start(
    worker: &Worker,
    order: &Order,
    start: Start,
    members: &[MemberAddress],
) -> Step<()> {
    let cluster = order.cluster.clone().unwrap_or_default().id;
    let decision = worker.machine(|m| {
        let owner = m.options.as_ref().map(|it| &it.owner);
        data::decide(m.data.is_some(), owner, &cluster, start)
    })?;
    match decision {
        Decision::Use => {}
        Decision::Discard => {
            worker.machine(|m| {
                m.process = None;
                m.data = None;
            })?;
            worker.world.refresh();
        }
        Decision::Refuse(why) => {
            return Ok(Err(Problem::new("etcd-data-in-the-way", why)));
        }
    }
    worker.take(5, 50).await?;
    let new = start == Start::New;
    let now = worker.world.now_ms();
    worker.machine(|m| {
        let options = Options {
            owner: Identity {
                cluster,
                member: start.identity(),
            },
            peer_urls: members.iter().map(|it| it.peer_url.clone()).collect(),
            new,
        };
        let same = m
            .options
            .as_ref()
            .is_some_and(|it| it.owner == options.owner && it.peer_urls == options.peer_urls);
        if !same {
            m.process = None;
            m.options = Some(options);
        }
        m.restarts = 0;
        if m.process.is_none() {
            m.next_start = now;
        }
        m.stopped = false;
    })?;
    worker.world.refresh();
    let effect = worker.machine(|m| format!("{:?}", m.data))?;
    // etcd takes its id from the member list. An order that is run again after its learner was replaced starts the new one.
    let is_named = |data: &Data| new || start == Start::Join(data.member);
    if let Some(data) = worker.machine(|m| m.data)?.filter(is_named) {
        started(worker, order, data, effect);
    }
    loop {
        worker.take(POLL_MS, POLL_MS).await?;
        worker.world.refresh();
        let (runs, restarts) = worker.machine(|m| (m.process.is_some(), m.restarts))?;
        if runs {
            return Ok(Ok(()));
        }
        if restarts > FORGIVEN {
            let problem = Problem::new("etcd-does-not-start", "etcd.service has failed");
            return Ok(Err(problem));
        }
    }
}

fn started(worker: &Worker, order: &Order, data: Data, effect: String) {
    let mut state = worker.world.lock();
    let removed = state
        .cluster(data.cluster)
        .is_some_and(|it| it.removed.contains(&data.member));
    if !removed {
        state.checks.effect(&order.id, effect);
    }
}

/// A linearizable read through this machine's own member.
pub async fn serves(worker: &Worker) -> Step<()> {
    loop {
        worker.take(POLL_MS, POLL_MS).await?;
        worker.world.refresh();
        let now = worker.world.now_ms();
        let state = worker.world.lock();
        let served = state.sight(&worker.name, now).is_some_and(|(id, sight)| {
            let cluster = state.cluster(id);
            cluster.is_some_and(|it| it.serves(&sight).is_ok())
        });
        if served {
            return Ok(Ok(()));
        }
        let restarts = state.machines.get(&worker.name).map_or(0, |m| m.restarts);
        if restarts > FORGIVEN {
            let problem = Problem::new("etcd-does-not-start", "etcd.service has failed");
            return Ok(Err(problem));
        }
    }
}

/// `systemctl stop etcd`
pub fn stop(worker: &Worker) -> Result<(), Died> {
    let now = worker.world.now_ms();
    {
        let mut state = worker.world.lock();
        let voters = state.voters(now);
        let machine = state.machines.get(&worker.name).ok_or(Died)?;
        if let Some(process) = machine.process.clone() {
            state.checks.stop(process.member, &voters);
        }
    }
    halt(worker)
}

pub fn halt(worker: &Worker) -> Result<(), Died> {
    worker.machine(|m| {
        m.process = None;
        m.stopped = true;
        m.next_start = u64::MAX;
    })?;
    worker.world.refresh();
    Ok(())
}

/// With its cluster: the load balancer first, the mark last. What is disabled is not started by a boot either.
pub async fn stand_still(worker: &Worker, order: &Order, cluster: &ClusterConfig) -> Step<()> {
    let member = order.node.as_ref().is_some_and(|it| it.member);
    worker.take(10, 100).await?;
    balances(worker, false)?;
    if member {
        if let Err(problem) = require(worker, cluster)? {
            return Ok(Err(problem));
        }
        worker.take(10, 300).await?;
        halt(worker)?;
        worker.take(1, 50).await?;
        worker.machine(|m| m.disabled = true)?;
    }
    worker.take(1, 20).await?;
    worker.machine(|m| m.marks.stopped.clone_from(&cluster.id))?;
    Ok(Ok(()))
}

/// The other way round.
pub async fn run_again(worker: &Worker, order: &Order, cluster: &ClusterConfig) -> Step<()> {
    if order.node.as_ref().is_some_and(|it| it.member) {
        if let Err(problem) = require(worker, cluster)? {
            return Ok(Err(problem));
        }
        worker.take(10, 100).await?;
        worker.world.start_etcd(&worker.name);
    }
    worker.take(10, 1_000).await?;
    balances(worker, true)?;
    worker.take(1, 20).await?;
    worker.machine(|m| m.marks.stopped.clear())?;
    Ok(Ok(()))
}

fn balances(worker: &Worker, running: bool) -> Result<(), Died> {
    worker.machine(|m| {
        if let Some(balancer) = &mut m.balancer {
            balancer.running = running;
        }
    })
}
