//! The coordinator. Its reading of reports and its decision are real; what it records about dead nodes is modelled on the engine.

use super::api::Api;
use super::machine::{Clock, Machine};
use super::orders::{Order, State};
use super::{CONTROL_PLANES, Run, WORKERS, report};
use crate::simulation::goals::{address_of, name_of};
use anyhow::{Result, anyhow};
use quorate::engine::agents::AgentState;
use quorate::engine::observe::tracker::Tracker;
use quorate::engine::observe::{self, FRESH_AT_REST_MS, Sources};
use quorate::engine::state::desired;
use quorate::engine::state::records::{ClusterRecord, IsolationRecord};
use quorate::spec::resolve::resolve;
use quorate_planner::controllers::dead;
use quorate_planner::controllers::dead::Dead;
use quorate_planner::model::{
    DeadNodePolicy, DesiredState, Facts, NodeName, OutOfService, RunningStep, Step, StepKind, Time,
};
use quorate_proto::v1::EtcdMember;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A session ends after this long without a message.
const SESSION_MS: u64 = 10_000;
/// The interval of rounds at rest, and while a node is suspected.
const ROUND_MS: u64 = 1_000;
const CLOSE_ROUND_MS: u64 = 500;
/// In two thirds of all schedules, nodes fence themselves.
const POLICIES: [&str; 6] = [
    "{}",
    "{policy: taint}",
    "{policy: fence}",
    "{policy: fence}",
    "{policy: fence}",
    "{policy: purge}",
];

pub type Decide = fn(&Facts, &DesiredState, Time) -> Dead;

pub struct Coordinator {
    decide: Decide,
    clock: Clock,
    next: u64,
    started_ms: u64,
    record: ClusterRecord,
    desired: DesiredState,
    members: Vec<EtcdMember>,
    agents: BTreeMap<String, AgentState>,
    tracker: Tracker,
    suspects: Vec<String>,
    orders: Vec<Order>,
}

impl Coordinator {
    /// All nodes have joined, and fencing is armed if the policy asks for it.
    pub fn new(decide: Decide, run: &mut Run) -> Result<Self> {
        let policy = *run.random.pick(&POLICIES);
        run.trace(&format!("machines that die, with deadNodes: {policy}"));
        let spec = resolve(&file(policy), &BTreeMap::new(), &|_| None)
            .map_err(|problems| anyhow!("the cluster file is wrong: {problems:?}"))?;
        let mut record: ClusterRecord = serde_json::from_value(json!({
            "id": "c", "name": "c", "revision": 1, "spec": spec, "founder": "n1", "dirty": [], "operation": null,
        }))?;
        let desired = desired::desired_state(&record);
        record.isolation = IsolationRecord {
            fence_ms: dead::fence_ms(&desired).unwrap_or_default(),
            generation: 1,
            armed: desired.nodes.iter().map(|it| it.name.0.clone()).collect(),
        };
        let members = desired
            .control_planes()
            .zip(1..)
            .map(|(node, id)| EtcdMember {
                id,
                name: node.name.0.clone(),
                peer_urls: vec![node.peer_url.clone()],
                ..EtcdMember::default()
            });
        let clock = Clock::new(run);
        Ok(Coordinator {
            decide,
            next: run.now,
            started_ms: clock.ms(run.now),
            clock,
            record,
            members: members.collect(),
            agents: desired.nodes.iter().map(|it| unheard(&it.name.0)).collect(),
            desired,
            tracker: Tracker::default(),
            suspects: Vec::new(),
            orders: Vec::new(),
        })
    }

    pub fn policy(&self) -> DeadNodePolicy {
        self.desired.dead_nodes.policy
    }

    pub fn fence_ms(&self) -> Option<u64> {
        dead::fence_ms(&self.desired)
    }

    /// No node is out of service, and no order is running.
    pub fn is_idle(&self) -> bool {
        self.orders.is_empty() && self.record.out_of_service.is_empty()
    }

    pub fn hear(&mut self, machine: &Machine, now: u64) {
        if let Some(agent) = self.agents.get_mut(&machine.name) {
            agent.last_seen_ms = self.clock.ms(now);
        }
    }

    /// Forgets everything that is not in the record.
    pub fn restart(&mut self, now: u64) {
        self.started_ms = self.clock.ms(now);
        self.tracker = Tracker::default();
        self.suspects.clear();
        let nodes = self.desired.nodes.iter();
        self.agents = nodes.map(|it| unheard(&it.name.0)).collect();
    }

    /// `api` is `None` if it has no quorum.
    pub fn step(&mut self, run: &mut Run, machines: &[Machine], mut api: Option<&mut Api>) {
        self.advance_orders(run, machines, api.as_deref_mut());
        if run.now < self.next {
            return;
        }
        self.hear_reports(run.now, machines, api.as_deref());
        self.round(run);
        self.next = run.now
            + match self.suspects.is_empty() {
                true => ROUND_MS,
                false => CLOSE_ROUND_MS,
            };
    }

    fn hear_reports(&mut self, now: u64, machines: &[Machine], api: Option<&Api>) {
        let now_ms = self.clock.ms(now);
        for machine in machines {
            let Some(agent) = self.agents.get_mut(&machine.name) else {
                continue;
            };
            agent.connected = agent.last_seen_ms > 0 && now_ms - agent.last_seen_ms < SESSION_MS;
            if agent.connected && machine.is_member() && machine.reaches_coordinator(now) {
                let api = api.filter(|_| machine.reaches_others(now));
                let (members, suspects) = (&self.members, &self.suspects);
                let report = report::of(machine.at, now, machines, api, members, suspects);
                agent.reported_ms = now_ms;
                agent.report = Some(Arc::new(report));
            }
        }
    }

    fn round(&mut self, run: &mut Run) {
        let now = Time(self.clock.ms(run.now));
        let running = self.orders.iter().map(|order| RunningStep {
            on: NodeName(name_of(order.on + 1)),
            kind: order.kind,
            subject: NodeName(name_of(order.subject + 1)),
        });
        let sources = Sources {
            record: &self.record,
            desired: &self.desired,
            agents: &self.agents,
            membership_lock: None,
            failures: &[],
            running: running.collect(),
            findings: &BTreeMap::new(),
            fresh_ms: FRESH_AT_REST_MS,
            workers_fresh_ms: FRESH_AT_REST_MS,
            ended: &BTreeMap::new(),
            membership_ended_ms: 0,
            objects_ended_ms: 0,
            approved_ms: 0,
            probed: &BTreeSet::new(),
            restarted_proxies: &BTreeSet::new(),
            verify_balancer: false,
            started_ms: self.started_ms,
            storage: None,
            now,
        };
        let facts = observe::facts(&sources, &mut self.tracker);
        let dead = (self.decide)(&facts, &self.desired, now);
        let suspects = dead::watched(&facts, &self.desired).into_iter();
        self.suspects = suspects.map(|it| it.0).collect();
        for step in &dead.steps {
            self.begin(run, step, &facts, now);
        }
    }

    /// A node is recorded as out of service before the order is sent.
    fn begin(&mut self, run: &mut Run, step: &Step, facts: &Facts, now: Time) {
        let (on, subject) = step.nodes();
        run.trace(&format!("{:?} {subject} through {on}", step.kind()));
        let lease = facts.node(subject).liveness.lease.known().copied();
        let lease_us = lease.unwrap_or_default().renewed_us;
        if step.kind() == StepKind::TaintNode {
            let out = self.record.out_of_service.entry(subject.0.clone());
            let since = now;
            out.or_insert(OutOfService { since, lease_us }).lease_us = lease_us;
        }
        let location = |name: &NodeName| self.desired.nodes.iter().position(|it| &it.name == name);
        if let (Some(on), Some(subject)) = (location(on), location(subject)) {
            let order = Order::new(step.kind(), on, subject, lease_us, run);
            self.orders.push(order);
        }
    }

    fn advance_orders(&mut self, run: &mut Run, machines: &[Machine], mut api: Option<&mut Api>) {
        for mut order in std::mem::take(&mut self.orders) {
            let reached = machines[order.on].reaches_others(run.now);
            match order.step(run, api.as_deref_mut().filter(|_| reached)) {
                State::Underway => self.orders.push(order),
                State::Done if order.kind == StepKind::UntaintNode => {
                    let name = name_of(order.subject + 1);
                    self.record.out_of_service.remove(&name);
                }
                // The next round handles what is left.
                State::Done | State::Failed => {}
            }
        }
    }
}

fn unheard(name: &str) -> (String, AgentState) {
    let agent = AgentState {
        name: name.to_owned(),
        ..AgentState::default()
    };
    (name.to_owned(), agent)
}

fn file(policy: &str) -> String {
    let mut text =
        format!("name: c\ndistribution: kubeadm\nversion: v1.33.13\ndeadNodes: {policy}\nnodes:\n");
    for number in 1..=CONTROL_PLANES + WORKERS {
        let (name, address) = (name_of(number), address_of(number));
        let role = match number <= CONTROL_PLANES {
            true => "control-plane",
            false => "worker",
        };
        text.push_str(&format!(
            "- {{name: {name}, address: {address}, roles: [{role}]}}\n"
        ));
    }
    text
}
