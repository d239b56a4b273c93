//! The state of one schedule: the model of the nodes, the coordinators' sites, the clock and the random number generator.
//!
//! It changes in one thread, one event at a time, so that a schedule is determined by its seed.

use super::checks::{ApiServer, Checks, Voter};
use super::cluster::Policy;
use super::host::{Machine, is_excused};
use super::random::Random;
use super::site::{Site, TRIGGERED_STEP, Trigger};
use super::storage::Answer;
use super::trace::Trace;
use super::{State, World};
use quorate_agent::paths::Paths;
use quorate_model::etcd::{Member, Settings};
use quorate_model::kubernetes::StaticPod;
use quorate_model::{Event, Model};
use quorate_proto::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The Unix time at which every schedule begins, in 2026.
const START_MS: u64 = 1_795_000_000_000;

impl World {
    pub fn new(
        seed: u64,
        folder: PathBuf,
        keep_trace: bool,
        addresses: usize,
        has_standbys: bool,
        policy: Policy,
    ) -> Arc<Self> {
        let mut random = Random::new(seed);
        let mut model = Model::default();
        model.settings = Settings {
            max_learners: Some(*random.pick(&[1, 1, 2])),
            all_connected: random.chance(500),
            strict: random.chance(800),
        };
        Arc::new(World {
            state: Mutex::new(State {
                model,
                failures_per_mille: *random.pick(&[0, 0, 10, 40]),
                duplicates_per_mille: *random.pick(&[0, 0, 20, 200]),
                least_report_ms: *random.pick(&[0, 1_500, 1_500, 1_500, 2_500]),
                random,
                trace: Trace::new(keep_trace),
                checks: Checks::default(),
                application: Default::default(),
                sessions: Default::default(),
                faults: BTreeMap::new(),
                faults_over: false,
                is_upgraded: false,
                completed: Vec::new(),
                goal_since_ms: 0,
                has_stateful_set: false,
                storage: Answer::default(),
                orphans: BTreeSet::new(),
                triggered_on: String::new(),
            }),
            start: Instant::now(),
            folder,
            sites: [Site::new(seed, 0), Site::new(seed, 1)],
            active: watch::Sender::new(Some(0)),
            addresses,
            has_standbys,
            policy,
            steps: Trigger::default(),
        })
    }

    /// Locks the state and advances the model's clock.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = lock(&self.state);
        state.model.now_ms = self.now_ms();
        state
    }

    /// Machines are never removed from a schedule.
    pub fn machine<T>(&self, name: &str, with: impl FnOnce(&mut Machine) -> T) -> T {
        with(self.lock().model.nodes.get_mut(name).expect("a machine"))
    }

    pub fn violated(&self, what: impl Into<String>) {
        self.lock().checks.violated(what);
    }

    pub fn names(&self) -> Vec<String> {
        self.lock().model.nodes.keys().cloned().collect()
    }

    pub fn active_site(&self) -> Option<&Site> {
        let at = *self.active.borrow();
        self.sites.get(at?)
    }

    /// The workers that the coordinator has recorded as left out of a key rotation.
    pub fn left_out(&self) -> Vec<String> {
        let records = self
            .active_site()
            .map(|it| it.disk.contents())
            .unwrap_or_default();
        let cluster = records.iter().find(|it| it.0.starts_with("cluster/"));
        let cluster: Option<serde_json::Value> =
            cluster.and_then(|it| serde_json::from_slice(&it.1).ok());
        serde_json::from_value(cluster.unwrap_or_default()["keys"]["behind"].take())
            .unwrap_or_default()
    }

    pub fn now_ms(&self) -> u64 {
        START_MS + self.elapsed_ms()
    }

    pub fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub fn trace(&self, line: &str) {
        self.lock().trace.add(self.elapsed_ms(), line);
    }

    /// Counts and traces an injected fault.
    pub fn fault(&self, kind: &'static str, detail: &str) {
        *self.lock().faults.entry(kind).or_default() += 1;
        self.trace(&format!("FAULT {kind} {detail}"));
    }

    pub fn paths(&self, name: &str) -> Paths {
        let disk = self.machine(name, |it| it.disk);
        Paths::under(self.folder.join(format!("{name}-{disk}")))
    }

    pub async fn sleep(&self, low_ms: u64, high_ms: u64) {
        let ms = self.lock().random.between(low_ms, high_ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Counts a step of an order on this machine. If the trigger fires, the fault occurs before the next step begins.
    pub async fn step(&self, name: &str) {
        if self.steps.count() {
            name.clone_into(&mut self.lock().triggered_on);
            tokio::time::sleep(TRIGGERED_STEP).await;
        }
    }

    /// Lets etcd's processes do what is due, and checks the invariants.
    pub fn settle(&self) {
        let state = &mut *self.lock();
        state.model.settle(&mut state.random);
        state.check_events();
        state.check_invariants();
    }
}

impl State {
    /// Draws whether a random fault occurs. None does once the faults are over.
    pub fn fault_occurs(&mut self, per_mille: u64) -> bool {
        !self.faults_over && self.random.chance(per_mille)
    }

    /// The true state of the voters.
    pub fn voters(&self) -> Vec<Voter> {
        let model = &self.model;
        let now = self.model.now_ms;
        let Some(cluster) = model.etcd() else {
            return Vec::new();
        };
        let running = model.running(cluster.id);
        let voter = |member: &Member| {
            let machine = (model.nodes.values()).find(|it| it.peer_url == member.peer_url);
            Voter {
                member: member.id,
                up: running.get(&member.id) == Some(&0),
                down_for_ms: now.saturating_sub(member.last_up_ms),
                excused: machine.is_none_or(|it| is_excused(it, now)),
            }
        };
        cluster.voters().map(voter).collect()
    }

    /// The true state of the API servers that serve, and of those on the other control planes that have joined.
    pub fn api_servers(&mut self) -> Vec<ApiServer> {
        let model = &self.model;
        let mut servers = Vec::new();
        for machine in model.nodes.values() {
            let has_pod = (machine.kubeadm.static_pods).contains_key(&StaticPod::ApiServer);
            let serves = has_pod && model.api_ready(&machine.name);
            if serves || (has_pod && !machine.markers.finished.is_empty()) {
                let taken_down = !machine.kubeadm.runs(StaticPod::ApiServer);
                let last = |holds, before| if holds { model.now_ms } else { before };
                let has_failed = !serves && !taken_down;
                servers.push(ApiServer {
                    name: machine.name.clone(),
                    serves,
                    served_ms: last(serves, machine.served_ms),
                    failed_ms: last(has_failed, machine.failed_ms),
                    down_ms: last(!serves, machine.down_ms),
                    taken_down,
                    gone: machine.gone,
                });
            }
        }
        for server in &servers {
            if let Some(machine) = self.model.nodes.get_mut(&server.name) {
                (machine.served_ms, machine.failed_ms) = (server.served_ms, server.failed_ms);
                machine.down_ms = server.down_ms;
            }
        }
        servers
    }

    /// The members that quorate has added.
    pub fn own_members(&self) -> impl Iterator<Item = &Member> {
        (self.model.members().iter()).filter(|it| !self.orphans.contains(&it.id))
    }

    pub fn check_events(&mut self) {
        for event in std::mem::take(&mut self.model.events) {
            match event {
                Event::SecondCluster => self.checks.violated("a second cluster was formed"),
                Event::Started { node, cluster } => {
                    if let Some(machine) = self.model.nodes.get_mut(&node) {
                        machine.lost_voter = false;
                    }
                    if self.model.cluster(cluster).is_none() {
                        let line = format!("{node} serves a cluster that was replaced");
                        self.checks.violated(line);
                    }
                }
                Event::Recovered {
                    node,
                    snapshot,
                    mut enabled,
                    mut ahead,
                } => {
                    let exists = |name: &String| !self.model.nodes[name].gone;
                    enabled.retain(exists);
                    ahead.retain(exists);
                    self.checks.recovered(&node, &snapshot, &enabled, &ahead);
                }
            }
        }
    }

    fn check_invariants(&mut self) {
        let joining = (self.own_members()).filter(|it| it.learner || it.name.is_empty());
        let joining = joining.count();
        let voters = self.voters();
        self.checks.membership(&voters, joining);
        let runs = |it: &&Machine| !it.markers.stopped.is_empty() && it.etcd.runs();
        if let Some(machine) = self.model.nodes.values().find(runs) {
            self.checks.stopped_member_runs(&machine.name);
        }
    }
}
