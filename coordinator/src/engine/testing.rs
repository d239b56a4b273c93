//! A small world for the engine's tests: agents that carry out orders on a pretended etcd, can die, and answer twice if asked twice.

mod config;
mod endpoint;
mod etcd;
mod orders;

use crate::engine::agents::{AgentEvent, AgentState, Agents};
use quorate_proto::limits::PROTOCOL;
use quorate_proto::v1::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

const REPORT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Node {
    pub alive: bool,
    /// Of its certificate.
    pub identity: String,
    pub marks: Marks,
    pub etcd_started: bool,
    pub balancer: Option<LoadBalancerView>,
    /// When its certificate was issued, and what it covers.
    pub issued_unix: i64,
    pub serving: BTreeSet<String>,
    /// Connections to whatever is watched first: the address that goes.
    pub dials: u32,
    /// Its kube-proxy is among them, whatever its pod says.
    pub proxy_strays: bool,
    /// What its kubeconfigs hold.
    pub follows: String,
    /// What it had applied when the quorum went.
    pub applied: u64,
    watched: Vec<Endpoint>,
    results: BTreeMap<String, OrderResult>,
    heard_ms: u64,
    pub report: Option<Arc<NodeReport>>,
    /// Preflights, its own and others', that find a peer away, and nothing else.
    pub peer_away: u32,
    /// Preflights find something that only a person can put right.
    pub unfit: bool,
    /// How far its clock is ahead, as its session sees it, and as a preflight was told.
    pub clock_offset_ms: i64,
    pub told_ahead_ms: i64,
    /// Dies instead of carrying out an order of this kind.
    pub dies_at: Option<&'static str>,
    /// Orders of this kind report a crash loop while the configuration is broken.
    pub crashes_at: Option<&'static str>,
    /// Orders of this kind wait until they are cancelled.
    pub hangs_at: Option<&'static str>,
    /// Its etcd exits right after it was started.
    pub etcd_exits: bool,
    /// The `kubernetes.config` that it runs with, and that its etcd was started with.
    pub config: String,
    pub etcd_config: String,
    /// Refuses orders of this kind.
    pub refuses: Option<&'static str>,
    /// Its agent is silent, and the rest of it lives.
    pub muted: bool,
    pub lease_us: i64,
    pub tainted: bool,
    pub terminating: u32,
    suspects: Vec<String>,
    /// Its session outlives it, as that of a machine without power does.
    pub lingers: bool,
    /// How soon its session was told to report, and to say that it lives; 0: not yet, and as it likes.
    pub paced_ms: u32,
    pub beats_ms: u32,
    pub snapshots: Vec<SnapshotInfo>,
    /// The duty to stop its pods, unless it is too old to know of one.
    isolation: Option<Isolation>,
    /// Its agent is older than the coordinator.
    pub old: bool,
    /// So many orders find its queue full.
    pub no_room: u32,
    /// A drill has it down.
    pub down: bool,
    /// What it reports of DNS, kube-proxy and the add-ons, and of its own controllers.
    pub components: (Vec<Finding>, Vec<Finding>),
}

#[derive(Default)]
pub struct State {
    pub nodes: BTreeMap<String, Node>,
    pub members: Vec<EtcdMember>,
    next_id: u64,
    /// Orders that were carried out: node and kind.
    pub done: Vec<(String, String)>,
    /// Orders that were delivered, likewise.
    pub received: Vec<(String, String)>,
    cancelled: BTreeSet<String>,
    /// The `kubernetes.config` in kubeadm's ConfigMaps.
    pub config_maps: String,
    /// For this long after an add, reports show the member list from before it.
    pub list_delay_ms: u64,
    added_ms: u64,
    /// The most members at any time that were learners or not started.
    pub worst_in_flight: usize,
    pub events: Option<mpsc::Sender<AgentEvent>>,
    /// Nodes whose certificates were taken back.
    pub revoked: Vec<String>,
    /// Kinds of orders that are refused from now on.
    pub refused: BTreeSet<&'static str>,
    /// Control planes tell of Node objects.
    pub kubernetes: bool,
    pub recovered: BTreeSet<String>,
    /// Snapshots that a recovery went back to.
    pub restored: Vec<String>,
    /// Why storage cannot do without a node.
    pub storage: Option<String>,
    /// Members that gave their leadership up.
    handed_over: BTreeSet<u64>,
    /// Node objects without a machine.
    pub objects: Vec<KubeNode>,
    /// Acknowledged writes that a drill does not find again.
    pub lost: u32,
    /// Orders of drills that have begun.
    drills: BTreeSet<String>,
    /// Who is being taken down had somebody who measures.
    pub measured_before_down: bool,
    /// What carries the endpoint among the cluster's own objects.
    pub carriers: ClusterObjects,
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
            loop {
                tokio::time::sleep(REPORT).await;
                let Some(world) = reporter.upgrade() else {
                    return;
                };
                let names: Vec<String> = world.state().nodes.keys().cloned().collect();
                names.into_iter().for_each(|name| world.look(name));
            }
        });
        world
    }

    /// A machine with nothing on it, under this name.
    pub fn enroll(&self, name: &str, identity: &str) {
        let node = Node {
            alive: true,
            identity: identity.to_owned(),
            ..Node::default()
        };
        self.state().nodes.insert(name.to_owned(), node);
        self.look(name.to_owned());
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("no test panics while it holds the world")
    }

    pub fn now_ms(&self) -> u64 {
        1_000_000 + u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The agent's report of its node as it is now.
    fn look(&self, name: String) {
        let now = self.now_ms();
        let mut state = self.state();
        if let Some(node) = state.nodes.get_mut(&name).filter(|node| node.alive) {
            node.lease_us = i64::try_from(now * 1_000).unwrap_or_default();
        }
        let etcd = etcd_view(&state, &name, now);
        let kube = kube_view(&state, &name);
        let objects = endpoint::objects(&state, &name);
        let heard = |node: &&mut Node| node.alive && !node.muted;
        let Some(node) = state.nodes.get_mut(&name).filter(heard) else {
            return;
        };
        node.heard_ms = now;
        node.report = Some(Arc::new(NodeReport {
            marks: Some(node.marks.clone()),
            etcd,
            kube,
            load_balancer: node.balancer.clone(),
            endpoint: Some(EndpointView {
                objects,
                ..endpoint_view(node, &name)
            }),
            certificates: vec![certificate(node)],
            snapshots: node.snapshots.clone(),
            isolation: node.isolation.clone().filter(|it| it.fence_ms > 0),
            host: Some(HostFacts::default()),
            ..NodeReport::default()
        }));
        if let Some(events) = &state.events {
            let _ = events.try_send(AgentEvent::Reported(name));
        }
    }
}

/// The oldest voter that runs, before those that have handed over.
fn leader(state: &State) -> Option<u64> {
    let runs = |m: &&EtcdMember| {
        let node = state.nodes.get(&m.name);
        !m.learner && node.is_some_and(|it| it.alive && it.etcd_started)
    };
    let ids = state.members.iter().filter(runs).map(|m| m.id);
    ids.min_by_key(|id| (state.handed_over.contains(id), *id))
}

/// Once its certificate has ended nobody connects to a member, its own agent neither.
fn etcd_view(state: &State, name: &str, now: u64) -> Option<EtcdView> {
    let node = state
        .nodes
        .get(name)
        .filter(|n| n.etcd_started && !n.etcd_exits)?;
    let ended = |node: &Node| i64::try_from(now / 1_000).is_ok_and(|now| ends_unix(node) <= now);
    if ended(node) {
        return Some(EtcdView::default());
    }
    let me = state.members.iter().find(|m| m.name == name && node.alive);
    let lives = |m: &&EtcdMember| {
        let node = state.nodes.get(&m.name);
        !m.learner && node.is_some_and(|n| n.alive && n.etcd_started && !ended(n))
    };
    let voters = state.members.iter().filter(|m| !m.learner).count();
    let quorum = state.members.iter().filter(lives).count() > voters / 2;
    let stale = now < state.added_ms + state.list_delay_ms;
    let listed = |m: &&EtcdMember| quorum && !(stale && m.learner);
    Some(EtcdView {
        running: true,
        cluster_id: 7,
        member_id: me.map_or(0, |m| m.id),
        leader: leader(state).filter(|_| quorum).unwrap_or_default(),
        term: 3,
        applied_index: if quorum { now } else { node.applied },
        revision: 1_000,
        learner: me.is_some_and(|m| m.learner),
        linearizable: quorum && me.is_some_and(|m| !m.learner),
        members: state.members.iter().filter(listed).cloned().collect(),
        alarms_known: true,
        peers_known: !node.suspects.is_empty(),
        peers_away: (state.members.iter())
            .filter(|m| state.nodes.get(&m.name).is_none_or(|it| !it.alive))
            .map(|m| m.id)
            .collect(),
        ..EtcdView::default()
    })
}

fn kube_view(state: &State, name: &str) -> Option<KubeView> {
    let me = state.nodes.get(name).filter(|_| state.kubernetes)?;
    if !me.etcd_started {
        return Some(KubeView::default());
    }
    let nodes = state.nodes.iter().map(|(name, node)| KubeNode {
        name: name.clone(),
        ready: node.alive,
        ..KubeNode::default()
    });
    let lives = me.suspects.iter().filter_map(|name| {
        let node = state.nodes.get(name)?;
        Some(NodeLife {
            name: name.clone(),
            lease_unix_us: node.lease_us,
            ready: node.alive,
            tainted: node.tainted,
            terminating: node.terminating,
            to_free: 0,
        })
    });
    Some(KubeView {
        api_ready: true,
        nodes_known: true,
        nodes: nodes.chain(state.objects.iter().cloned()).collect(),
        lives: lives.collect(),
        cluster_components: me.components.0.clone(),
        own_components: me.components.1.clone(),
        ..KubeView::default()
    })
}

/// Dated back, as certificates are.
fn certificate(node: &Node) -> CertificateInfo {
    let back = i64::try_from(quorate_pki::SKEW.as_secs()).unwrap_or_default();
    CertificateInfo {
        not_before_unix: node.issued_unix - back,
        not_after_unix: ends_unix(node),
        renewable: node.etcd_started,
        ..CertificateInfo::default()
    }
}

fn ends_unix(node: &Node) -> i64 {
    node.issued_unix + 365 * 24 * 3600
}

fn endpoint_view(node: &Node, name: &str) -> EndpointView {
    let dials = node.watched.iter().enumerate().map(|(at, endpoint)| {
        let proxy = node.proxy_strays && at == 0;
        let dials = if at == 0 { node.dials } else { 0 };
        DialCount {
            endpoint: Some(endpoint.clone()),
            established: dials + u32::from(proxy),
            programs: proxy.then(|| "kube-proxy".to_owned()).into_iter().collect(),
        }
    });
    EndpointView {
        serving: node.etcd_started.then(|| ServingCertificate {
            names: node.serving.iter().cloned().collect(),
            fingerprint: name.to_owned(),
            ..ServingCertificate::default()
        }),
        dials: dials.collect(),
        carriers: endpoint::carriers(node),
        ..EndpointView::default()
    }
}

#[tonic::async_trait]
impl Agents for World {
    fn all(&self) -> Vec<AgentState> {
        let names: Vec<String> = self.state().nodes.keys().cloned().collect();
        names.iter().filter_map(|name| self.get(name)).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        let state = self.state();
        let node = state.nodes.get(name)?;
        Some(AgentState {
            node_id: node.identity.clone(),
            name: name.to_owned(),
            connected: (node.alive && !node.muted) || node.lingers,
            heard_ms: node.heard_ms,
            reported_ms: node.heard_ms,
            report: node.report.clone(),
            clock_offset_ms: node.clock_offset_ms,
            version: "1.0".to_owned(),
            protocol: if node.old { 0 } else { PROTOCOL },
            ..AgentState::default()
        })
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        let hears = |node: &Node| node.alive && !node.muted;
        if !self.state().nodes.get(name).is_some_and(hears) {
            return Err(Problem::new("agent-away", "dead, or silent"));
        }
        if let Some(coordinator_message::Message::Pace(pace)) = &message.message
            && let Some(node) = self.state().nodes.get_mut(name)
        {
            node.paced_ms = pace.report_ms;
            node.beats_ms = pace.heartbeat_ms;
            node.watched.clone_from(&pace.watch);
            node.suspects.clone_from(&pace.suspects);
            if !node.old {
                node.isolation.clone_from(&pace.isolation);
            }
        }
        if let Some(coordinator_message::Message::Cancel(order)) = &message.message {
            self.state().cancelled.insert(order.id.clone());
        }
        let Some(coordinator_message::Message::Delivery(delivery)) = message.message else {
            return Ok(());
        };
        if let Some(node) = self.state().nodes.get_mut(name)
            && node.no_room > 0
        {
            node.no_room -= 1;
            return Err(Problem::new("agent-away", "its queue is full"));
        }
        if let (Some(order), Some(world)) = (delivery.order, self.me.upgrade()) {
            tokio::spawn(world.carry_out(name.to_owned(), order));
        }
        Ok(())
    }

    async fn revoke(&self, _who: &str, name: &str, node_id: &str) -> Result<(), Problem> {
        let mut state = self.state();
        if state
            .nodes
            .get(name)
            .is_some_and(|it| it.identity == node_id)
        {
            let node = state.nodes.remove(name);
            state.revoked.push(name.to_owned());
            drop(node);
        }
        if state.refused.contains("revoke") {
            return Err(Problem::new("store", "nothing is written after it"));
        }
        Ok(())
    }
}
