//! What the environment does to a schedule, and when.

use super::agent;
use super::coordinator::{Coordinator, Desk};
use super::machine::Data;
use super::moving::moves;
use super::random::Random;
use super::seat::SEATS;
use super::world::{State, Strike, World};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The last fault begins before one of these: a cluster of three takes 15 s to form.
const WINDOWS_MS: [u64; 4] = [6_000, 15_000, 30_000, 60_000];
const MOST: u64 = 9;
/// Forming three takes 130 halves of writes and 150 steps.
const NEXT_WRITES: u64 = 100;
const NEXT_STEPS: u64 = 120;
/// A strike that does not fall until then finds nothing more to strike.
const STRIKES_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
enum Fault {
    CoordinatorDies,
    /// Before or after one of its next writes is durable.
    CoordinatorDiesWriting,
    AgentDies,
    AgentDiesAtStep,
    HostDies,
    /// Between two steps of an order that it carries out.
    HostDiesAtStep,
    /// It comes back with an empty disk.
    HostIsReplaced,
    /// No way to the coordinator, silently.
    LineIsCut,
    /// The connection to the coordinator is reset.
    LineBreaks,
    /// Its etcd cannot reach the others.
    Partition,
    EtcdDies,
    /// Somebody cleans a node by hand while it joins, and leaves its member behind.
    HandReset,
    /// Somebody adds a member by hand, and never starts it.
    HandAdd,
}

const ALL: [Fault; 21] = [
    Fault::CoordinatorDiesWriting,
    Fault::CoordinatorDiesWriting,
    Fault::HostDiesAtStep,
    Fault::HostDiesAtStep,
    Fault::AgentDiesAtStep,
    Fault::AgentDiesAtStep,
    Fault::CoordinatorDies,
    Fault::CoordinatorDies,
    Fault::AgentDies,
    Fault::AgentDies,
    Fault::HostDies,
    Fault::HostDies,
    Fault::HostDies,
    Fault::HostIsReplaced,
    Fault::LineIsCut,
    Fault::LineIsCut,
    Fault::LineBreaks,
    Fault::Partition,
    Fault::EtcdDies,
    Fault::HandReset,
    Fault::HandAdd,
];

/// Injects what this seed has in store; returns once all of it is over.
pub async fn inject(world: Arc<World>, desk: Arc<Desk>, seed: u64) {
    let mut random = Random::new(seed ^ 2);
    let names: Vec<String> = world.lock().machines.keys().cloned().collect();
    let mut under_way = JoinSet::new();
    if world.addresses > 1 {
        under_way.spawn(moves(Arc::clone(&world), Arc::clone(&desk)));
    }
    let window = *random.pick(&WINDOWS_MS);
    for _ in 0..random.between(0, MOST) {
        let at = Duration::from_millis(random.between(50, window));
        let fault = *random.pick(&ALL);
        let name = random.pick(&names).clone();
        // Most are short; some last longer than anybody's patience.
        let long = random.chance(400);
        let lasts = random.between(10, if long { 50_000 } else { 4_000 });
        let lasts = Duration::from_millis(lasts);
        let after = random.next();
        let (world, desk) = (Arc::clone(&world), Arc::clone(&desk));
        under_way.spawn(async move {
            tokio::time::sleep(at).await;
            one(&world, &desk, fault, &name, lasts, after).await;
        });
    }
    while under_way.join_next().await.is_some() {}
}

/// Coordinators die at the changes that are marked in this schedule, for as long as this is polled.
pub async fn at_changes(world: &World, desk: &Desk) {
    let [first, second] = &desk.coordinators;
    tokio::join!(at_changes_of(world, first), at_changes_of(world, second));
}

async fn at_changes_of(world: &World, coordinator: &Coordinator) {
    loop {
        coordinator.seat().marked.notified().await;
        world.fault("the coordinator dies at a change", "");
        coordinator.crash();
        world.sleep(10, 5_000).await;
        coordinator.start();
    }
}

async fn one(
    world: &Arc<World>,
    desk: &Desk,
    fault: Fault,
    name: &str,
    lasts: Duration,
    after: u64,
) {
    let detail = format!("{name} for {} ms", lasts.as_millis());
    let coordinator = desk.any(after);
    match fault {
        Fault::CoordinatorDies => {
            world.fault("the coordinator dies", &detail);
            coordinator.crash();
            tokio::time::sleep(lasts).await;
            coordinator.start();
        }
        Fault::CoordinatorDiesWriting => {
            if falls(world, &coordinator.seat().writes, NEXT_WRITES, after).await {
                world.fault("the coordinator dies writing", &detail);
                coordinator.crash();
                tokio::time::sleep(lasts).await;
                coordinator.start();
            }
        }
        Fault::AgentDies => agent_dies(world, name, lasts, "an agent dies").await,
        Fault::AgentDiesAtStep => {
            if falls(world, &world.steps, NEXT_STEPS, after).await {
                let name = world.lock().struck.clone();
                agent_dies(world, &name, lasts, "an agent dies within an order").await;
            }
        }
        Fault::HostDiesAtStep => {
            if falls(world, &world.steps, NEXT_STEPS, after).await {
                let name = world.lock().struck.clone();
                host_dies(world, &name, lasts, false, "within an order").await;
            }
        }
        Fault::HostDies => host_dies(world, name, lasts, false, &detail).await,
        Fault::HostIsReplaced => host_dies(world, name, lasts, true, &detail).await,
        Fault::LineIsCut => {
            world.fault("a line is cut", &detail);
            let now = world.now_ms();
            // To all coordinators, or to one.
            let all = world.addresses == 1 || after.is_multiple_of(2);
            let to = |at: usize| all || after / 2 % 2 == at as u64;
            set_cut(world, name, to, Some(now));
            tokio::time::sleep(lasts).await;
            set_cut(world, name, to, None);
        }
        Fault::LineBreaks => {
            world.fault("a connection breaks", &detail);
            let mut state = world.lock();
            state.sessions.iter_mut().for_each(|it| it.reset(name));
        }
        Fault::Partition => {
            world.fault("etcd is partitioned", &detail);
            world.isolate(name);
            tokio::time::sleep(lasts).await;
            world.join_up(name);
        }
        Fault::EtcdDies => {
            world.fault("etcd dies", &detail);
            world.kill_etcd(name);
        }
        Fault::HandReset => hand_reset(world, name, &detail),
        Fault::HandAdd => hand_add(world, name),
    }
}

/// Whether it fell before the faults end.
async fn falls(world: &World, strike: &Strike, among: u64, after: u64) -> bool {
    strike.arm(1 + after % among);
    let fell = tokio::time::timeout(STRIKES_WITHIN, strike.falls.notified()).await;
    fell.is_ok() && !world.lock().faults_over
}

async fn agent_dies(world: &Arc<World>, name: &str, lasts: Duration, kind: &'static str) {
    world.fault(kind, &format!("{name} for {} ms", lasts.as_millis()));
    agent::kill(world, name);
    tokio::time::sleep(lasts).await;
    agent::start(world, name);
}

fn set_cut(world: &World, name: &str, to: impl Fn(usize) -> bool, since: Option<u64>) {
    if let Some(machine) = world.lock().machines.get_mut(name) {
        for at in (0..SEATS).filter(|at| to(*at)) {
            machine.cut_since[at] = since;
        }
    }
}

/// The host of another member, in the moment in which one is to leave.
pub async fn neighbour_dies(world: Arc<World>, leaver: String) {
    let (name, lasts) = {
        let mut state = world.lock();
        if state.faults_over || !state.random.chance(300) {
            return;
        }
        let others: Vec<String> = state
            .machines
            .values()
            .filter(|it| it.name != leaver && it.process.is_some())
            .map(|it| it.name.clone())
            .collect();
        if others.is_empty() {
            return;
        }
        let lasts = state.random.between(1_000, 60_000);
        (
            state.random.pick(&others).clone(),
            Duration::from_millis(lasts),
        )
    };
    let detail = format!("{name} while {leaver} leaves");
    host_dies(&world, &name, lasts, false, &detail).await;
}

/// While something is done that was asked for: the coordinator, an agent or a machine dies; everything, if it is about `power`.
pub async fn amid(world: Arc<World>, desk: Arc<Desk>, power: bool) {
    let (which, lasts, after) = {
        let mut state = world.lock();
        if state.faults_over {
            return;
        }
        let which = state.random.between(0, 5);
        let lasts = Duration::from_millis(state.random.between(100, 30_000));
        (which, lasts, state.random.next())
    };
    let fault = match which {
        0 => Fault::CoordinatorDiesWriting,
        1 => Fault::HostDiesAtStep,
        2 => Fault::AgentDiesAtStep,
        3 if power => return power_cut(&world, &desk, lasts).await,
        _ => return,
    };
    one(&world, &desk, fault, "", lasts, after % 20).await;
}

/// Everything at once, the coordinator too; the machines come back in any order.
async fn power_cut(world: &Arc<World>, desk: &Desk, lasts: Duration) {
    world.sleep(0, 5_000).await;
    if world.lock().faults_over {
        return;
    }
    world.fault("the power is cut", &format!("for {} ms", lasts.as_millis()));
    let names: Vec<String> = world.lock().machines.keys().cloned().collect();
    desk.crash();
    for name in &names {
        world.power_off(name);
    }
    tokio::time::sleep(lasts).await;
    let mut back = JoinSet::new();
    for name in names {
        let world = Arc::clone(world);
        back.spawn(async move {
            world.sleep(0, 20_000).await;
            world.power_on(&name);
            agent::start(&world, &name);
        });
    }
    world.sleep(0, 20_000).await;
    desk.start();
    while back.join_next().await.is_some() {}
}

async fn host_dies(world: &Arc<World>, name: &str, lasts: Duration, empty: bool, detail: &str) {
    // Replacing a voter is an operator's order of its own: that disk is not lost here.
    let empty = empty && !is_voter(&world.lock(), name);
    let kind = match empty {
        true => "a host comes back empty",
        false => "a host dies",
    };
    world.fault(kind, detail);
    if !world.lock().machines.get(name).is_some_and(|it| it.alive) {
        return;
    }
    world.power_off(name);
    tokio::time::sleep(lasts).await;
    // An operator may have put a new machine in its place meanwhile.
    let is_off = world.lock().machines.get(name).is_some_and(|it| !it.alive);
    if empty && is_off && !is_voter(&world.lock(), name) {
        world.reinstall(name);
    }
    world.power_on(name);
    world.sleep(100, 2_000).await;
    agent::start(world, name);
}

/// `rm -rf` of what etcd has, by somebody who thinks that the join has failed.
fn hand_reset(world: &World, name: &str, detail: &str) {
    if is_voter(&world.lock(), name) {
        return;
    }
    world.fault("a joiner is cleaned by hand", detail);
    if let Some(machine) = world.lock().machines.get_mut(name) {
        machine.process = None;
        machine.data = None;
    }
    world.refresh();
}

/// `etcdctl member add` of a machine that nobody knows, through this one; as a voter where the others decide without it.
fn hand_add(world: &World, name: &str) {
    world.refresh();
    let now = world.now_ms();
    let added = {
        let mut state = world.lock();
        let id = state.id() << 20 | 0xb;
        // Beside a voter that will not come back by itself, one that never starts takes the quorum for good: that is another wish.
        let mut machines = state.machines.values();
        let short = machines
            .any(|it| (it.stopped || it.gone || it.lost_voter) && is_voter(&state, &it.name));
        let learner = state.random.chance(500) || short;
        let (flavour, url) = (
            state.flavour,
            format!("https://10.0.9.{}:2380", (id >> 20) % 250),
        );
        let Some((cluster, sight)) = state.sight(name, now) else {
            return;
        };
        let Some(cluster) = state.cluster_mut(cluster) else {
            return;
        };
        let learner = learner || cluster.voters().count() < 3;
        let may = cluster.may_add(&url, &sight, flavour).is_ok();
        if may {
            cluster.add(id, &url, learner, now);
            state.strays.insert(id);
        }
        may.then(|| format!("{id:x}, learner: {learner}"))
    };
    if let Some(detail) = added {
        world.fault("a member is added by hand", &detail);
    }
}

/// Whether it is one, or may become one in this moment.
fn is_voter(state: &State, name: &str) -> bool {
    let Some(machine) = state.machines.get(name) else {
        return false;
    };
    let url = machine.peer_url.clone();
    let listed = |cluster: &super::etcd::Cluster| {
        let mut voters = cluster.voters();
        voters.any(|voter| voter.peer_url == url)
    };
    let founding = |data: Data| state.cluster(data.cluster).is_none_or(listed);
    state.clusters.iter().any(listed) || machine.data.is_some_and(founding)
}
