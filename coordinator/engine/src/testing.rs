//! Fake agents for the engine's tests. They apply orders to a [`quorate_model::Model`] and report it, and a test can make them fail.

pub mod harness;
mod orders;

use crate::agents::{AgentEvent, AgentState, Agents};
use quorate_model::{Immediate, Model};
use quorate_proto::limits::PROTOCOL;
use quorate_proto::v1::coordinator_message::Message;
use quorate_proto::v1::*;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Once neither the test nor an order has touched the nodes for this long, they report about as rarely as idle agents do. Every report
/// causes a round, so this makes long waits cheap.
const IDLE_AFTER_MS: u64 = 10_000;
const IDLE_REPORT_MS: u64 = 4_000;

pub type Node = quorate_model::Node<Agent>;

/// The agent of a node: its session, and the faults that a test injects there.
#[derive(Default)]
pub struct Agent {
    /// The node ID in its certificate.
    pub identity: String,
    /// Its last report.
    pub report: Option<Arc<NodeReport>>,
    heard_ms: u64,
    pub results: BTreeMap<String, OrderResult>,
    /// The last pace that it was sent, and the intervals of reports and heartbeats in it.
    pace: Pace,
    pub paced_ms: u32,
    pub beats_ms: u32,
    isolation: Option<Isolation>,
    /// The clock offset that the last preflight was given.
    pub reported_ahead_ms: i64,
    /// A drill has taken it down.
    pub down: bool,
    /// A key rotation may lock it out.
    pub is_left_out: bool,

    // Faults of the session
    /// The agent is silent while the rest of the node runs.
    pub muted: bool,
    /// The session outlives the node, as it does after a power cut.
    pub lingers: bool,
    /// The protocol of an agent of another version.
    pub protocol: Option<u32>,
    pub version: Option<&'static str>,
    /// It never confirms the settings of fencing.
    pub ignores_fencing: bool,
    /// This many orders find its queue full.
    pub no_room: u32,
    pub clock_offset_ms: i64,

    // Faults of orders
    /// This many preflights and port checks find a peer unreachable.
    pub peer_away: u32,
    /// Preflights find a port in use.
    pub unfit: bool,
    /// The node dies instead of running an order of this kind.
    pub dies_at: Option<&'static str>,
    /// Orders of this kind report a crash loop while the configuration contains "broken".
    pub crashes_at: Option<&'static str>,
    /// Orders of this kind wait until they are cancelled.
    pub hangs_at: Option<&'static str>,
    /// Orders of this kind are refused.
    pub refuses: Option<&'static str>,

    // Changes to its reports
    /// etcd is not reported, as if it had exited right after its start.
    pub etcd_exits: bool,
    /// The applied index while there is no quorum.
    pub applied: u64,
    /// Additional connections to the first watched endpoint.
    pub dials: u32,
    /// Findings about the cluster's components, and about the node's own.
    pub components: (Vec<Finding>, Vec<Finding>),
    pub addons: Vec<Finding>,
    pub host: HostFacts,
}

/// Dereferences to the model.
#[derive(Default)]
pub struct State {
    model: Model<Agent>,
    touched_ms: u64,
    pub events: Option<mpsc::Sender<AgentEvent>>,
    /// The model has no logs, so a test that reads some sends the queries to these agents.
    pub queried: Option<Arc<dyn Agents>>,

    // What has happened
    /// The node and the kind of each order that was delivered.
    pub received: Vec<(String, String)>,
    /// Each order that was delivered, with its sealed part.
    pub deliveries: Vec<(Order, Vec<u8>)>,
    /// The node and the kind of each order that was applied to the model.
    pub done: Vec<(String, String)>,
    pub cancelled: BTreeSet<String>,
    /// The highest number of members that were learners or unstarted at the same time.
    pub worst_in_flight: usize,
    added_ms: u64,
    /// The nodes whose certificates were revoked.
    pub revoked: Vec<String>,
    /// The nodes whose servers were updated while a load balancer or a proxy forwarded to them.
    pub updated_in_service: Vec<String>,
    /// The IDs of recoveries.
    pub recovered: BTreeSet<String>,
    /// The snapshots that recoveries have restored.
    pub restored: Vec<String>,
    /// The IDs of drill orders that have begun.
    drills: BTreeSet<String>,
    /// A measurement was running before a drill took its node down.
    pub measured_before_down: bool,

    // Faults
    /// All nodes refuse orders of these kinds.
    pub refused: BTreeSet<&'static str>,
    /// For this long after an addition, reports show the member list from before it.
    pub list_delay_ms: u64,
    /// Storage checks fail with this reason.
    pub storage: Option<String>,
    /// The number of acknowledged writes that a drill finds lost.
    pub lost: u32,
}

impl Deref for State {
    type Target = Model<Agent>;

    fn deref(&self) -> &Self::Target {
        &self.model
    }
}

impl DerefMut for State {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.model
    }
}

pub struct World {
    me: Weak<World>,
    state: Mutex<State>,
    start: tokio::time::Instant,
}

impl World {
    pub fn new(names: &[&str]) -> Arc<Self> {
        let world = Arc::new_cyclic(|me| World {
            me: me.clone(),
            state: Mutex::default(),
            start: tokio::time::Instant::now(),
        });
        for name in names {
            world.enroll(name, name);
        }
        let reporter = Arc::downgrade(&world);
        tokio::spawn(async move {
            let mut reported_ms = 0;
            loop {
                tokio::time::sleep(REPORT_INTERVAL).await;
                let Some(world) = reporter.upgrade() else {
                    return;
                };
                let mut state = world.lock();
                state.run_pods(&mut Immediate);
                let is_idle = state.now_ms > state.touched_ms + IDLE_AFTER_MS;
                if !is_idle || state.now_ms >= reported_ms + IDLE_REPORT_MS {
                    reported_ms = state.now_ms;
                    let names: Vec<String> = state.nodes.keys().cloned().collect();
                    names.iter().for_each(|name| state.report(name));
                }
                // Heartbeats continue between the reports.
                let now = state.now_ms;
                for node in state.nodes.values_mut().filter(|it| is_heard(it)) {
                    node.heard_ms = now;
                }
            }
        });
        world
    }

    /// Enrolls an empty machine under this name. It learns its address from its orders.
    pub fn enroll(&self, name: &str, identity: &str) {
        let agent = Agent {
            identity: identity.to_owned(),
            ..Agent::default()
        };
        let mut state = self.state();
        state.add_node(name, "", agent);
        state.report(name);
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        state.touched_ms = state.now_ms;
        state
    }

    /// Locks the state and advances the model's clock.
    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().expect("no panic under the lock");
        state.now_ms = self.now_ms();
        state
    }

    pub fn now_ms(&self) -> u64 {
        1_000_000 + u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Unlike [`Finding::new`], this takes any name.
pub fn finding(name: &str, severity: Severity, problem: Option<Problem>) -> Finding {
    Finding {
        name: name.to_owned(),
        severity: severity.into(),
        problem,
        ..Finding::default()
    }
}

fn is_heard(node: &Node) -> bool {
    node.alive && !node.muted
}

impl State {
    /// Sends the model's report of the node, with the changes that the test has asked for.
    fn report(&mut self, name: &str) {
        let model = &mut self.model;
        model.settle_now();
        model.heartbeat(name);
        let Some(node) = model.nodes.get(name).filter(|it| is_heard(it)) else {
            return;
        };
        let mut report = model.report(name, &node.pace);
        let now = model.now_ms;
        report.isolation = node.isolation.clone().filter(|it| it.fence_ms > 0);
        report.host = report.host.map(|host| HostFacts {
            boot_id: host.boot_id,
            ..node.host.clone()
        });
        report.etcd.take_if(|_| node.etcd_exits);
        if let Some(etcd) = report.etcd.as_mut().filter(|it| it.running) {
            etcd.revision = 1_000;
            if etcd.leader == 0 {
                etcd.applied_index = node.applied;
            }
            if now < self.added_ms + self.list_delay_ms {
                etcd.members.retain(|it| !it.learner);
            }
        }
        if let Some(kube) = report.kube.as_mut().filter(|it| it.api_ready) {
            (kube.cluster_components, kube.own_components) = node.components.clone();
            kube.addons.extend(node.addons.clone());
        }
        if let Some(count) = report.endpoint.as_mut().and_then(|it| it.dials.first_mut()) {
            count.established += node.dials;
        }
        if let Some(node) = model.nodes.get_mut(name) {
            (node.heard_ms, node.report) = (now, Some(Arc::new(report)));
        }
        if let Some(events) = &self.events {
            let _ = events.try_send(AgentEvent::Reported(name.to_owned()));
        }
    }
}

#[tonic::async_trait]
impl Agents for World {
    fn all(&self) -> Vec<AgentState> {
        let names: Vec<String> = self.lock().nodes.keys().cloned().collect();
        names.iter().filter_map(|name| self.get(name)).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        let state = self.lock();
        let node = state.nodes.get(name)?;
        Some(AgentState {
            node_id: node.identity.clone(),
            name: name.to_owned(),
            connected: is_heard(node) || node.lingers,
            last_seen_ms: node.heard_ms,
            reported_ms: node.heard_ms,
            report: node.report.clone(),
            foreign_report: None,
            running_orders: Arc::default(),
            clock_offset_ms: node.clock_offset_ms,
            version: node.version.unwrap_or("test").to_owned(),
            protocol: node.protocol.unwrap_or(PROTOCOL),
        })
    }

    fn query(&self, name: &str, query: LogQuery) -> Result<oneshot::Receiver<LogReply>, Problem> {
        let queried = self.lock().queried.clone();
        let silent = || Problem::new(Code::AgentAway, "the agent is silent");
        queried.ok_or_else(silent)?.query(name, query)
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        let mut state = self.state();
        let node = state.nodes.get_mut(name).filter(|it| is_heard(it));
        let node = node.ok_or_else(|| Problem::new(Code::AgentAway, "the agent is silent"))?;
        match message.message {
            Some(Message::Pace(pace)) => {
                node.isolation = pace.isolation.clone().filter(|_| !node.ignores_fencing);
                (node.paced_ms, node.beats_ms) = (pace.report_ms, pace.heartbeat_ms);
                node.pace = pace;
            }
            Some(Message::Cancel(order)) => drop(state.cancelled.insert(order.id)),
            Some(Message::Delivery(_)) if node.no_room > 0 => {
                node.no_room -= 1;
                return Err(Problem::new(Code::AgentAway, "its queue is full"));
            }
            Some(Message::Delivery(delivery)) => {
                if let Some(world) = self.me.upgrade() {
                    tokio::spawn(world.deliver(name.to_owned(), *delivery));
                }
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    async fn revoke(&self, _who: &str, name: &str, node_id: &str) -> Result<(), Problem> {
        let mut state = self.state();
        if (state.nodes.get(name)).is_some_and(|it| it.identity == node_id) {
            state.nodes.remove(name);
            state.revoked.push(name.to_owned());
        }
        if state.refused.contains("revoke") {
            return Err(Problem::new(
                Code::Store,
                "the write after the revocation failed",
            ));
        }
        Ok(())
    }
}

impl AgentState {
    /// An agent whose last report has only what `fill` sets.
    pub fn reporting(fill: impl FnOnce(&mut NodeReport)) -> Self {
        let mut report = NodeReport::default();
        fill(&mut report);
        AgentState {
            report: Some(Arc::new(report)),
            ..AgentState::default()
        }
    }
}
