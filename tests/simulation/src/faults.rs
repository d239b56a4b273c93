//! The faults of a schedule, and when they occur.

mod transfers;

pub use transfers::during_transfer;

use super::cluster::{Cluster, Policy};
use super::coordinator::{Coordinator, Coordinators};
use super::failover::fail_over;
use super::host::Machine;
use super::random::Random;
use super::site::{SITES, Trigger};
use super::{POLL, State, World, agent};
use quorate_model::Change;
use quorate_proto::v1::AddMember;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// All faults of a schedule begin within one of these windows. A cluster of three takes 15 s to form.
const WINDOWS_MS: [u64; 4] = [6_000, 15_000, 30_000, 60_000];
const MOST: u64 = 9;
/// Forming a cluster of three takes 130 halves of writes and 150 steps.
const NEXT_WRITES: u64 = 100;
const NEXT_STEPS: u64 = 120;
/// A trigger that has not fired by then is given up.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(30);

/// If only the pod's node is lost, the pod runs elsewhere within this time.
const ELSEWHERE: Duration = Duration::from_secs(30);
/// After the faults, this is enough for every agent to reconnect and for a new coordinator to stop waiting for them.
const CALMS_DOWN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
enum Fault {
    CoordinatorDies,
    /// Just before or just after one of its next writes becomes durable.
    CoordinatorDiesWriting,
    AgentDies,
    AgentDiesAtStep,
    HostDies,
    /// Between two steps of an order.
    HostDiesAtStep,
    /// The host comes back with an empty disk.
    HostIsReplaced,
    /// Packets to the coordinator are dropped silently.
    LinkIsCut,
    ConnectionResets,
    /// The node cannot reach the other nodes.
    Partition,
    /// The node reaches nothing.
    CutOff,
    EtcdDies,
    ApiServerCrashes,
    /// Somebody wipes a joining node by hand and leaves its member in the list.
    ManualReset,
    /// Somebody adds a member by hand and never starts it.
    ManualAdd,
}

/// The faults that end by themselves. Those that are listed twice are twice as likely.
#[rustfmt::skip]
const TRANSIENT: [Fault; 20] = {
    use Fault::*;
    [
        CoordinatorDiesWriting, CoordinatorDiesWriting, CoordinatorDies, CoordinatorDies,
        AgentDiesAtStep, AgentDiesAtStep, AgentDies, AgentDies,
        HostDiesAtStep, HostDiesAtStep, HostDies, HostDies, HostDies,
        LinkIsCut, LinkIsCut, ConnectionResets, Partition, CutOff, EtcdDies, ApiServerCrashes,
    ]
};
const LASTING: [Fault; 3] = [Fault::HostIsReplaced, Fault::ManualReset, Fault::ManualAdd];

/// Injects the faults of this seed, and returns when all are over.
pub async fn inject(world: Arc<World>, coordinators: Arc<Coordinators>, seed: u64) {
    let mut random = Random::new(seed ^ 2);
    let mut tasks = JoinSet::new();
    if world.addresses > 1 {
        tasks.spawn(fail_over(Arc::clone(&world), Arc::clone(&coordinators)));
    }
    let faults = [&TRANSIENT[..], &LASTING].concat();
    let count = random.between(0, MOST);
    scatter(&world, &coordinators, &faults, count, &mut random).await;
    while tasks.join_next().await.is_some() {}
}

/// Injects this many of the faults at random times and nodes, and returns when all are over.
async fn scatter(
    world: &Arc<World>,
    coordinators: &Arc<Coordinators>,
    faults: &[Fault],
    count: u64,
    random: &mut Random,
) {
    let names = world.names();
    let mut tasks = JoinSet::new();
    let window = *random.pick(&WINDOWS_MS);
    for _ in 0..count {
        let at = Duration::from_millis(random.between(50, window));
        let fault = *random.pick(faults);
        let name = random.pick(&names).clone();
        // Most faults are short. Some outlast every deadline.
        let long = random.chance(400);
        let lasts = random.between(10, if long { 50_000 } else { 4_000 });
        let lasts = Duration::from_millis(lasts);
        let after = random.next();
        let world = Arc::clone(world);
        let coordinators = Arc::clone(coordinators);
        tasks.spawn(async move {
            tokio::time::sleep(at).await;
            if !world.lock().faults_over {
                one(&world, &coordinators, fault, &name, lasts, after).await;
            }
        });
    }
    while tasks.join_next().await.is_some() {}
}

/// Crashes the coordinators at the changes that this schedule has marked, for as long as it is polled.
pub async fn at_changes(world: &World, coordinators: &Coordinators) {
    let [first, second] = &coordinators.all;
    tokio::join!(at_changes_of(world, first), at_changes_of(world, second));
}

async fn at_changes_of(world: &World, coordinator: &Coordinator) {
    loop {
        coordinator.site().marked.notified().await;
        world.fault("the coordinator dies at a change", "");
        let lasts = world.lock().random.between(10, 5_000);
        coordinator.fail(Duration::from_millis(lasts)).await;
    }
}

async fn one(
    world: &Arc<World>,
    coordinators: &Coordinators,
    fault: Fault,
    name: &str,
    lasts: Duration,
    after: u64,
) {
    let detail = format!("{name} for {} ms", lasts.as_millis());
    let coordinator = coordinators.any(after);
    let detail = detail.as_str();
    let coordinator_dies = |kind| async move {
        world.fault(kind, detail);
        coordinator.fail(lasts).await;
    };
    // This policy assumes that a machine that is not heard from has no power.
    let fault = match (world.policy, fault) {
        (Policy::Taint, Fault::AgentDiesAtStep) => Fault::HostDiesAtStep,
        (Policy::Taint, Fault::AgentDies | Fault::LinkIsCut | Fault::CutOff) => Fault::HostDies,
        _ => fault,
    };
    match fault {
        Fault::CoordinatorDies => coordinator_dies("the coordinator dies").await,
        Fault::CoordinatorDiesWriting => {
            if wait_for_trigger(world, &coordinator.site().writes, NEXT_WRITES, after).await {
                coordinator_dies("the coordinator dies writing").await;
            }
        }
        Fault::AgentDies => agent_dies(world, name, lasts, "an agent dies").await,
        Fault::AgentDiesAtStep => {
            if wait_for_trigger(world, &world.steps, NEXT_STEPS, after).await {
                let name = world.lock().triggered_on.clone();
                agent_dies(world, &name, lasts, "an agent dies within an order").await;
            }
        }
        Fault::HostDiesAtStep => {
            if wait_for_trigger(world, &world.steps, NEXT_STEPS, after).await {
                let name = world.lock().triggered_on.clone();
                host_dies(world, &name, lasts, false, "within an order").await;
            }
        }
        Fault::HostDies => host_dies(world, name, lasts, false, detail).await,
        Fault::HostIsReplaced => host_dies(world, name, lasts, true, detail).await,
        Fault::LinkIsCut => {
            world.fault("a line is cut", detail);
            let now = world.now_ms();
            // Cut the link to all coordinators, or to one.
            let all = world.addresses == 1 || after.is_multiple_of(2);
            let to = |at: usize| all || after / 2 % 2 == at as u64;
            set_cut(world, name, to, Some(now));
            tokio::time::sleep(lasts).await;
            set_cut(world, name, to, None);
        }
        Fault::ConnectionResets => {
            world.fault("a connection breaks", detail);
            let mut state = world.lock();
            state.sessions.iter_mut().for_each(|it| it.reset(name));
        }
        Fault::Partition => {
            world.fault("a node is partitioned", detail);
            world.isolate(name);
            tokio::time::sleep(lasts).await;
            world.set_partition(name, 0);
        }
        Fault::CutOff => {
            world.fault("a node is cut off", detail);
            set_cut(world, name, |_| true, Some(world.now_ms()));
            world.isolate(name);
            tokio::time::sleep(lasts).await;
            world.set_partition(name, 0);
            set_cut(world, name, |_| true, None);
        }
        Fault::ApiServerCrashes => {
            world.fault("an API server crashes", detail);
            let until = world.now_ms() + u64::try_from(lasts.as_millis()).unwrap_or_default();
            world.machine(name, |it| it.kubeadm.api_starts_ms = until);
            tokio::time::sleep(lasts).await;
        }
        Fault::EtcdDies => {
            world.fault("etcd dies", detail);
            world.kill_etcd(name);
        }
        Fault::ManualReset => manual_reset(world, name, detail),
        Fault::ManualAdd => manual_add(world, name),
    }
}

/// Returns whether the trigger fired before the faults ended.
async fn wait_for_trigger(world: &World, trigger: &Trigger, among: u64, after: u64) -> bool {
    trigger.arm(1 + after % among);
    let fired = tokio::time::timeout(TRIGGER_TIMEOUT, trigger.fired.notified()).await;
    fired.is_ok() && !world.lock().faults_over
}

async fn agent_dies(world: &Arc<World>, name: &str, lasts: Duration, kind: &'static str) {
    world.fault(kind, &format!("{name} for {} ms", lasts.as_millis()));
    world.machine(name, |it| it.kill_agent());
    tokio::time::sleep(lasts).await;
    agent::start(world, name);
}

fn set_cut(world: &World, name: &str, to: impl Fn(usize) -> bool, since: Option<u64>) {
    for at in (0..SITES).filter(|at| to(*at)) {
        world.machine(name, |it| it.cut_since[at] = since);
    }
}

/// May kill the host of another member when a removal begins.
pub async fn another_member_dies(world: Arc<World>, removed: String) {
    let mut others = world.names();
    others.retain(|name| *name != removed && world.machine(name, |it| it.etcd.runs()));
    if !world.lock().fault_occurs(300) || others.is_empty() {
        return;
    }
    let lasts = Duration::from_millis(world.lock().random.between(1_000, 60_000));
    let name = world.lock().random.pick(&others);
    let detail = format!("{name} while {removed} leaves");
    host_dies(&world, name, lasts, false, &detail).await;
}

/// May take a control plane down, so long before an operation that the coordinator must know.
pub async fn before_operation(
    world: &Arc<World>,
    coordinators: &Arc<Coordinators>,
    cluster: &Cluster,
) {
    if !cluster.has_kubernetes() || !world.lock().fault_occurs(300) {
        return;
    }
    let name = world.lock().random.pick(&cluster.servers()).clone();
    let fault = *(world.lock().random).pick(&[Fault::ApiServerCrashes, Fault::HostDies]);
    spawn_lasting(world, coordinators, fault, name, 20_000);
    tokio::time::sleep(Duration::from_secs(13)).await;
}

/// Injects a fault that lasts between `least_ms` and a minute.
fn spawn_lasting(
    world: &Arc<World>,
    coordinators: &Arc<Coordinators>,
    fault: Fault,
    name: String,
    least_ms: u64,
) {
    let world = Arc::clone(world);
    let coordinators = Arc::clone(coordinators);
    tokio::spawn(async move {
        let lasts = Duration::from_millis(world.lock().random.between(least_ms, 60_000));
        one(&world, &coordinators, fault, &name, lasts, 0).await;
    });
}

/// Injects a few faults. The first may hit one of the next writes or steps or, during a shutdown or a start, cut all power.
pub async fn during_operation(world: Arc<World>, coordinators: Arc<Coordinators>, power: bool) {
    if world.lock().faults_over {
        return;
    }
    let mut random = Random::new(world.lock().random.next());
    let which = random.between(0, 5);
    let after = random.between(0, 19);
    let count = random.between(0, 2);
    let lasts = Duration::from_millis(random.between(100, 30_000));
    let first = async {
        let fault = match which {
            0 => Fault::CoordinatorDiesWriting,
            1 => Fault::HostDiesAtStep,
            2 => Fault::AgentDiesAtStep,
            3 if power => return power_cut(&world, &coordinators, lasts).await,
            _ => return,
        };
        one(&world, &coordinators, fault, "", lasts, after).await;
    };
    tokio::join!(
        first,
        scatter(&world, &coordinators, &TRANSIENT, count, &mut random)
    );
}

/// May hit a machine that runs an order, for so long that another control plane gets the order too.
pub async fn during_change(world: Arc<World>, coordinators: Arc<Coordinators>) {
    world.sleep(1_000, 15_000).await;
    let mut names = world.names();
    names.retain(|name| world.machine(name, |machine| !machine.units.is_empty()));
    let name = world.lock().random.pick_any(&names).cloned();
    if let Some(name) = name.filter(|_| world.lock().fault_occurs(400)) {
        let faults = [Fault::LinkIsCut, Fault::AgentDies, Fault::HostDies];
        let fault = *world.lock().random.pick(&faults);
        spawn_lasting(&world, &coordinators, fault, name, 30_000);
    }
}

/// Hits the pod's node with several faults. A calm outage has one, after all others, and the pod must soon run elsewhere.
pub async fn outage(world: &Arc<World>, coordinators: &Arc<Coordinators>, calm: bool) {
    use Fault::*;
    let begin = |faults: &[Fault], name: String, least_ms| {
        let fault = *world.lock().random.pick(faults);
        spawn_lasting(world, coordinators, fault, name, least_ms);
    };
    if !calm {
        let count = world.lock().random.between(1, 6);
        for _ in 0..count {
            world.sleep(500, 30_000).await;
            let aimed = world.lock().pod_runs_on().pop();
            let any = || {
                let names = world.names();
                world.lock().random.pick(&names).clone()
            };
            let name = aimed
                .filter(|_| world.lock().random.chance(700))
                .unwrap_or_else(any);
            begin(
                &[
                    HostDies,
                    LinkIsCut,
                    Partition,
                    CutOff,
                    CutOff,
                    CoordinatorDies,
                ],
                name,
                1_000,
            );
        }
        return tokio::time::sleep(ELSEWHERE).await;
    }
    while !world.lock().faults_over {
        tokio::time::sleep(POLL).await;
    }
    tokio::time::sleep(CALMS_DOWN).await;
    let Some(name) = world.lock().pod_runs_on().pop() else {
        return world.violated("the pod runs nowhere in a healthy cluster");
    };
    begin(&[HostDies, CutOff], name.clone(), 35_000);
    tokio::time::sleep(ELSEWHERE).await;
    if world.lock().pod_runs_on().iter().all(|it| *it == name) {
        world.violated(format!("{name} is lost, and its pod runs nowhere else"));
    }
}

/// Cuts the power of all machines and coordinators. They come back in any order.
async fn power_cut(world: &Arc<World>, coordinators: &Coordinators, lasts: Duration) {
    world.sleep(0, 5_000).await;
    if world.lock().faults_over {
        return;
    }
    world.fault("the power is cut", &format!("for {} ms", lasts.as_millis()));
    let names = world.names();
    coordinators.crash();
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
    coordinators.start();
    while back.join_next().await.is_some() {}
}

async fn host_dies(world: &Arc<World>, name: &str, lasts: Duration, empty: bool, detail: &str) {
    let empty = empty && !keeps_disk(&world.lock(), name);
    let kind = match empty {
        true => "a host comes back empty",
        false => "a host dies",
    };
    world.fault(kind, detail);
    if !world.machine(name, |it| it.alive) {
        return;
    }
    world.power_off(name);
    tokio::time::sleep(lasts).await;
    // The operator may have replaced the machine meanwhile.
    let is_off = world.machine(name, |it| !it.alive);
    if empty && is_off && !keeps_disk(&world.lock(), name) {
        world.reinstall(name);
    }
    world.power_on(name);
    world.sleep(100, 2_000).await;
    agent::start(world, name);
}

/// Somebody takes the join for failed and deletes etcd's data.
fn manual_reset(world: &World, name: &str, detail: &str) {
    if is_voter(&world.lock(), name) {
        return;
    }
    world.fault("a joiner is cleaned by hand", detail);
    world.change(name, |it, _| it.etcd.discard_data());
}

/// `etcdctl member add` of an unknown machine, through this one. It adds a voter only if the others keep their quorum.
fn manual_add(world: &World, name: &str) {
    world.settle();
    let now = world.now_ms();
    let mut state = world.lock();
    let id = state.model.next_id() << 20 | 0xb;
    // A voter that never starts, together with one that stays down, would lose the quorum permanently. That is a goal of its own.
    let stays_down = |it: &Machine| it.etcd.stopped || it.gone || it.lost_voter;
    let is_short =
        (state.model.nodes.values()).any(|it| stays_down(it) && is_voter(&state, &it.name));
    let learner = state.random.chance(500) || is_short;
    let add = AddMember {
        peer_url: format!("https://10.0.9.{}:2380", (id >> 20) % 250),
        ..AddMember::default()
    };
    if state.model.admit(name, Change::Add(&add)).is_ok()
        && let Some(cluster) = state.model.clusters.last_mut()
    {
        let learner = learner || cluster.voters().count() < 3;
        cluster.add(id, &add.peer_url, learner, now);
        state.orphans.insert(id);
        drop(state);
        world.fault(
            "a member is added by hand",
            &format!("{id:x}, learner: {learner}"),
        );
    }
}

/// Replacing a voter, or any part of Kubernetes, is a goal of its own.
fn keeps_disk(state: &State, name: &str) -> bool {
    let has_kubelet = |it: &Machine| it.kubeadm.kubelet.is_some();
    let machine = &state.model.nodes[name];
    let has_joined = !machine.markers.finished.is_empty() || !machine.markers.worker.is_empty();
    let forwards = machine.balancer.is_some() && state.model.nodes.values().any(has_kubelet);
    is_voter(state, name) || (has_kubelet(machine) && has_joined) || forwards
}

/// Whether the node is a voter, or holds data of a cluster that was replaced.
fn is_voter(state: &State, name: &str) -> bool {
    let machine = &state.model.nodes[name];
    let mut members = state.model.members().iter();
    let data = machine.etcd.data;
    members.any(|it| !it.learner && it.peer_url == machine.peer_url)
        || data.is_some_and(|it| state.model.cluster(it.cluster).is_none())
}
