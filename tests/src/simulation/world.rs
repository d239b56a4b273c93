//! The simulated world: machines, the etcd clusters on them, the coordinator's place, the clock and all chance.
//!
//! Its state changes in this process only, one event after the other, so that a schedule follows from its seed.

use super::checks::{Checks, Voter};
use super::etcd::{Cluster, Flavour, Member, Sight};
use super::link::Sessions;
use super::machine::Machine;
use super::random::Random;
use super::seat::{SEATS, STRUCK, Seat};
use super::storage::Says;
use super::trace::Trace;
use quorate_agent::paths::Paths;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Where every schedule begins: an evening in 2026, in Unix milliseconds.
const EPOCH_MS: u64 = 1_795_000_000_000;
/// systemd waits this long before it starts etcd again.
pub const RESTART_MS: u64 = 1_000;
/// For a process to be back, found and elected after a fault of the environment has ended.
pub const EXCUSE_MS: u64 = 15_000;

/// Falls at the n-th of something that is counted: not at a time, but in the middle of a write, or between two steps of an order.
#[derive(Default)]
pub struct Strike {
    count: AtomicU64,
    at: AtomicU64,
    pub falls: Notify,
}

impl Strike {
    /// Strikes the n-th from now.
    pub fn arm(&self, after: u64) {
        let at = self.count.load(Ordering::Relaxed) + after;
        self.at.store(at, Ordering::Relaxed);
    }

    /// Counts; true: this is it.
    pub fn strikes(&self) -> bool {
        let number = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let struck = number == self.at.load(Ordering::Relaxed);
        if struck {
            self.falls.notify_one();
        }
        struck
    }
}

pub struct World {
    state: Mutex<State>,
    start: Instant,
    folder: PathBuf,
    pub seats: [Seat; SEATS],
    /// Where the coordinator is that operators ask; nowhere while it moves.
    pub in_charge: watch::Sender<Option<usize>>,
    /// Places of coordinators that agents know of.
    pub addresses: usize,
    /// Steps of orders, on whichever machine.
    pub steps: Strike,
}

pub struct State {
    pub random: Random,
    pub trace: Trace,
    pub checks: Checks,
    pub flavour: Flavour,
    pub machines: BTreeMap<String, Machine>,
    pub clusters: Vec<Cluster>,
    pub sessions: [Sessions; SEATS],
    /// How often each fault was injected.
    pub faults: BTreeMap<&'static str, u64>,
    pub faults_over: bool,
    pub storage: Says,
    /// Members that somebody has added by hand and forgotten.
    pub strays: BTreeSet<u64>,
    /// The machine that took the step that was struck.
    pub struck: String,
    /// One in a thousand orders fails for no reason; messages arrive twice.
    pub hiccup_per_mille: u64,
    pub twice_per_mille: u64,
    ids: u64,
}

impl World {
    pub fn new(seed: u64, folder: PathBuf, keep_trace: bool, addresses: usize) -> Arc<Self> {
        let mut random = Random::new(seed);
        let flavour = Flavour {
            max_learners: *random.pick(&[1, 1, 2]),
            all_connected: random.chance(500),
            strict: random.chance(800),
        };
        Arc::new(World {
            state: Mutex::new(State {
                hiccup_per_mille: *random.pick(&[0, 0, 10, 40]),
                twice_per_mille: *random.pick(&[0, 0, 20, 200]),
                random,
                trace: Trace::new(keep_trace),
                checks: Checks::default(),
                flavour,
                machines: BTreeMap::new(),
                clusters: Vec::new(),
                sessions: Default::default(),
                faults: BTreeMap::new(),
                faults_over: false,
                storage: Says::default(),
                strays: BTreeSet::new(),
                struck: String::new(),
                ids: 0,
            }),
            start: Instant::now(),
            folder,
            seats: [Seat::new(seed, 0), Seat::new(seed, 1)],
            in_charge: watch::Sender::new(Some(0)),
            addresses,
            steps: Strike::default(),
        })
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The place of the coordinator that operators ask.
    pub fn charge(&self) -> Option<&Seat> {
        let at = *self.in_charge.borrow();
        self.seats.get(at?)
    }

    pub fn now_ms(&self) -> u64 {
        EPOCH_MS + self.elapsed_ms()
    }

    /// Since the schedule began.
    pub fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub fn say(&self, line: &str) {
        let now = self.elapsed_ms();
        self.lock().trace.add(now, line);
    }

    pub fn paths(&self, machine: &str) -> Paths {
        let disk = self.lock().machines.get(machine).map_or(0, |it| it.disk);
        Paths::under(self.folder.join(format!("{machine}-{disk}")))
    }

    pub async fn sleep(&self, low_ms: u64, high_ms: u64) {
        let ms = self.lock().random.between(low_ms, high_ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// One step of an order on this machine, which may be struck before the next begins.
    pub async fn step(&self, name: &str) {
        if self.steps.strikes() {
            name.clone_into(&mut self.lock().struck);
            tokio::time::sleep(STRUCK).await;
        }
    }

    /// Looks at the etcd processes as of now, and whether all of it is still as it must be.
    pub fn refresh(&self) {
        let now = self.now_ms();
        let mut state = self.lock();
        state.refresh(now);
        state.judge(now);
    }

    // ---- what the environment does

    pub fn fault(&self, kind: &'static str, detail: &str) {
        let now = self.elapsed_ms();
        let mut state = self.lock();
        *state.faults.entry(kind).or_default() += 1;
        state.trace.add(now, &format!("FAULT {kind} {detail}"));
    }

    /// All processes end; what is on the disk stays.
    pub fn power_off(&self, name: &str) {
        {
            let mut state = self.lock();
            let Some(machine) = state.machines.get_mut(name) else {
                return;
            };
            machine.alive = false;
            machine.boot += 1;
            machine.life += 1;
            machine.process = None;
            machine.units.clear();
            machine.units_changed.notify_waiters();
            if let Some(agent) = machine.agent.take() {
                agent.abort();
            }
            state.checks.dies(name);
        }
        self.refresh();
    }

    pub fn power_on(&self, name: &str) {
        if self.lock().machines.get(name).is_none_or(|it| it.gone) {
            return;
        }
        // What lies in memory only is gone.
        let _ = std::fs::remove_dir_all(self.paths(name).runtime());
        let now = self.now_ms();
        if let Some(machine) = self.lock().machines.get_mut(name) {
            machine.alive = true;
            machine.restarts = 0;
            machine.stopped = machine.disabled;
            machine.next_start = now + RESTART_MS;
            machine.excused_until = now + EXCUSE_MS;
        }
        self.refresh();
    }

    pub fn isolate(&self, name: &str) {
        let at = self.lock().machines.keys().position(|it| it == name);
        let own = at.and_then(|at| u8::try_from(at + 1).ok());
        self.set_side(name, own.unwrap_or(u8::MAX));
    }

    pub fn join_up(&self, name: &str) {
        self.set_side(name, 0);
    }

    fn set_side(&self, name: &str, side: u8) {
        let now = self.now_ms();
        if let Some(machine) = self.lock().machines.get_mut(name) {
            machine.side = side;
            machine.excused_until = now + EXCUSE_MS;
            if let Some(process) = &mut machine.process {
                process.connected_since = now;
            }
        }
        self.refresh();
    }

    /// Enables and starts the unit. A member that has no peer to talk to yet is not waited for.
    pub fn start_etcd(&self, name: &str) {
        let now = self.now_ms();
        if let Some(machine) = self.lock().machines.get_mut(name) {
            machine.disabled = false;
            machine.stopped = false;
            machine.restarts = 0;
            machine.excused_until = now + EXCUSE_MS;
            if machine.process.is_none() {
                machine.next_start = now;
            }
        }
        self.refresh();
    }

    /// etcd dies by itself; systemd starts it again.
    pub fn kill_etcd(&self, name: &str) {
        let now = self.now_ms();
        if let Some(machine) = self.lock().machines.get_mut(name)
            && machine.process.take().is_some()
        {
            machine.next_start = now + RESTART_MS;
            machine.excused_until = now + EXCUSE_MS;
        }
        self.refresh();
    }
}

impl State {
    pub fn id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub fn cluster(&self, id: u64) -> Option<&Cluster> {
        self.clusters.iter().find(|cluster| cluster.id == id)
    }

    pub fn cluster_mut(&mut self, id: u64) -> Option<&mut Cluster> {
        self.clusters.iter_mut().find(|cluster| cluster.id == id)
    }

    /// The members that run, each with its side and since when it is connected.
    pub fn running(&self, cluster: u64) -> BTreeMap<u64, (u8, u64)> {
        let of = |machine: &Machine| {
            let process = machine.process.as_ref()?;
            (machine.alive && process.cluster == cluster)
                .then_some((process.member, (machine.side, process.connected_since)))
        };
        self.machines.values().filter_map(of).collect()
    }

    /// What the member on this machine sees.
    pub fn sight(&self, name: &str, now: u64) -> Option<(u64, Sight)> {
        let machine = self.machines.get(name).filter(|it| it.alive)?;
        let process = machine.process.as_ref()?;
        let running = self.running(process.cluster);
        let beside = running
            .iter()
            .filter(|(_, (side, _))| *side == machine.side)
            .map(|(id, (_, since))| (*id, (*since).max(process.connected_since)));
        let in_sync = self
            .machines
            .values()
            .filter(|it| it.alive && it.side == machine.side)
            .filter_map(|it| it.process.as_ref())
            .filter(|it| it.cluster == process.cluster && it.synced_at <= now)
            .map(|it| it.member);
        let sight = Sight {
            member: process.member,
            connected: beside.collect(),
            in_sync: in_sync.collect(),
            now,
        };
        Some((process.cluster, sight))
    }

    // ---- the truth, for the checks

    pub fn voters(&self, now: u64) -> Vec<Voter> {
        let Some(cluster) = self.clusters.first() else {
            return Vec::new();
        };
        let running = self.running(cluster.id);
        let of = |member: &Member| {
            let machine = self
                .machines
                .values()
                .find(|it| it.peer_url == member.peer_url);
            Voter {
                member: member.id,
                up: running.get(&member.id).is_some_and(|(side, _)| *side == 0),
                down_for_ms: now.saturating_sub(member.last_up_ms),
                excused: machine.is_none_or(|it| it.excused(now)),
            }
        };
        cluster.voters().map(of).collect()
    }

    fn judge(&mut self, now: u64) {
        let voters = self.voters(now);
        let unsettled = self.clusters.first().map_or(0, |cluster| {
            let members = cluster.members.iter();
            let ours = members.filter(|m| !self.strays.contains(&m.id));
            ours.filter(|m| m.learner || m.name.is_empty()).count()
        });
        self.checks.truth(&voters, unsettled);
        let runs = |it: &&Machine| !it.marks.stopped.is_empty() && it.process.is_some();
        if let Some(machine) = self.machines.values().find(runs) {
            self.checks.standstill(&machine.name);
        }
    }
}
