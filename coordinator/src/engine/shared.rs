//! What the loops, the router and the calls of operators share.

use super::agents::{AgentState, Agents};
use super::cluster::LoopEvent;
use super::handle::unknown_cluster;
use super::homes::{Directory, Homes};
use super::records::{ClusterRecord, OperationRecord, OrderRecord, SlotRecord};
use super::since::Since;
use super::snapshots::Failures;
use super::status::Lately;
use super::storage::Sayings;
use super::wants::Needs;
use super::watched::Watched;
use super::watching::Moves;
use super::wishes::{Wish, Wishes};
use crate::meters::METERS;
use crate::store::{Entry, Key, Kind, Prefix, Store, StoreError};
use quorate_planner::facts::Facts;
use quorate_planner::intent::Intent;
use quorate_planner::round::{self, Round};
use quorate_planner::time::Time;
use quorate_proto::v1::{
    ArtifactRef, CoordinatorMessage, Delivery, Order, OrderDone, Problem, coordinator_message,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// Artifacts for a node: packages with what they depend on, programs, images.
pub trait ArtifactChoice: Send + Sync + 'static {
    fn choose(&self, needs: &Needs) -> Vec<ArtifactRef>;
}

/// Unix milliseconds; a test gives one that follows its own time.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// New identifiers, which sort by their age; a simulation gives ones that follow from its seed.
pub type Ids = Arc<dyn Fn() -> ulid::Ulid + Send + Sync>;

/// Who decides: the planner. A simulation puts one in its place that sees or does less, to prove that this is noticed.
pub type Decide = Arc<dyn Fn(&Facts, &Intent, Time) -> Round + Send + Sync>;

pub struct Shared {
    pub store: Arc<Store>,
    pub clock: Clock,
    /// Since when this coordinator has listened to agents.
    pub started_ms: u64,
    pub(super) ids: Ids,
    pub(super) decide: Decide,
    tasks: Mutex<JoinSet<()>>,
    pub agents: Arc<dyn Agents>,
    pub artifacts: Arc<dyn ArtifactChoice>,
    pub epoch: u64,
    pub version: String,
    loops: Mutex<BTreeMap<String, mpsc::Sender<LoopEvent>>>,
    /// Operations under way.
    pub watched: Watched,
    pub moves: Moves,
    asks: Mutex<BTreeMap<String, Ask>>,
    homes: Mutex<Directory>,
    pub(super) wishes: Wishes,
    pub(super) statuses: Lately,
    pub since: Since,
    pub storage: Sayings,
    pub snapshots: Failures,
}

/// Who was asked, and where the answer goes.
struct Ask {
    node: String,
    answer: oneshot::Sender<OrderDone>,
}

/// Forgets the question when it ends, also with a caller that has gone.
struct Asked<'a> {
    asks: &'a Mutex<BTreeMap<String, Ask>>,
    id: String,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        lock(self.asks).remove(&self.id);
    }
}

impl Shared {
    pub fn new(
        store: Arc<Store>,
        agents: Arc<dyn Agents>,
        artifacts: Arc<dyn ArtifactChoice>,
        epoch: u64,
        version: &str,
        clock: Clock,
    ) -> Self {
        Shared {
            store,
            started_ms: clock(),
            clock,
            ids: Arc::new(ulid::Ulid::new),
            decide: Arc::new(round::next),
            tasks: Mutex::default(),
            agents,
            artifacts,
            epoch,
            version: version.to_owned(),
            loops: Mutex::default(),
            watched: Watched::default(),
            moves: Moves::default(),
            asks: Mutex::default(),
            homes: Mutex::default(),
            wishes: Wishes::default(),
            statuses: Lately::default(),
            since: Since::default(),
            storage: Sayings::default(),
            snapshots: Failures::default(),
        }
    }

    pub fn with_ids(mut self, ids: Ids) -> Self {
        self.ids = ids;
        self
    }

    pub fn with_decide(mut self, decide: Decide) -> Self {
        self.decide = decide;
        self
    }

    pub fn new_id(&self) -> ulid::Ulid {
        (self.ids)()
    }

    pub fn now_ms(&self) -> u64 {
        (self.clock)()
    }

    /// Runs until the engine stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = lock(&self.tasks);
        // Those that have ended would be kept otherwise.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }

    /// Ends all tasks at their next await, as a crash would: what is durable is what a next start goes on from.
    pub fn stop(&self) {
        lock(&self.tasks).abort_all();
        lock(&self.loops).clear();
    }

    // ---- records

    pub fn cluster(&self, name: &str) -> Result<Option<ClusterRecord>, Problem> {
        self.store.read(&Key::cluster(name)).map_err(stored)
    }

    /// For those who only read it, and often.
    pub(super) fn wish(&self, name: &str) -> Result<Option<Wish>, Problem> {
        self.wishes.get(&self.store, name).map_err(stored)
    }

    /// Of all clusters that can be read.
    pub(super) fn wishes(&self) -> Vec<Wish> {
        let names = self
            .store
            .revisions(&Prefix::all(Kind::Cluster))
            .into_iter();
        names
            .filter_map(|(name, _)| self.wish(&name).ok()?)
            .collect()
    }

    pub fn cluster_entry(&self, name: &str) -> Result<Option<Entry<ClusterRecord>>, Problem> {
        self.store.entry(&Key::cluster(name)).map_err(stored)
    }

    pub fn clusters(&self) -> Result<Vec<ClusterRecord>, Problem> {
        let found = self
            .store
            .scan(&Prefix::all(Kind::Cluster))
            .map_err(stored)?;
        Ok(found.into_iter().map(|(_, record)| record).collect())
    }

    /// That one, which there must be; without a name all.
    pub fn clusters_named(&self, name: &str) -> Result<Vec<ClusterRecord>, Problem> {
        if name.is_empty() {
            return self.clusters();
        }
        let found = self.cluster(name)?;
        Ok(vec![found.ok_or_else(|| unknown_cluster(name))?])
    }

    pub fn operation(&self, id: &str) -> Result<Option<OperationRecord>, Problem> {
        self.store.read(&Key::operation(id)).map_err(stored)
    }

    /// The operation under way, unless it was cancelled: whoever asks for the same again gets a new one.
    pub fn goes_on(&self, record: &ClusterRecord) -> Result<Option<String>, Problem> {
        let Some(id) = &record.operation else {
            return Ok(None);
        };
        let operation = self.operation(id)?;
        let operation = operation.filter(|it| it.cancelled_by.is_none());
        Ok(operation.map(|it| it.id))
    }

    pub fn slot(&self, cluster: &str) -> Result<Option<SlotRecord>, Problem> {
        self.store.read(&Key::slot(cluster)).map_err(stored)
    }

    pub fn pending(&self, cluster: &str) -> Result<Vec<OrderRecord>, Problem> {
        let found = self
            .store
            .scan(&Prefix::under(Kind::Order, &[cluster]))
            .map_err(stored)?;
        Ok(found.into_iter().map(|(_, record)| record).collect())
    }

    pub fn agents_of(&self, record: &ClusterRecord) -> BTreeMap<String, AgentState> {
        record
            .spec
            .nodes
            .iter()
            .filter_map(|node| self.agents.get(&node.config.name))
            .map(|agent| (agent.name.clone(), agent))
            .collect()
    }

    // ---- loops

    /// False: another loop reads the cluster's inbox.
    pub fn register(&self, cluster: &str, inbox: mpsc::Sender<LoopEvent>) -> bool {
        let mut loops = lock(&self.loops);
        let is_free = loops.get(cluster).is_none_or(mpsc::Sender::is_closed);
        if is_free {
            loops.insert(cluster.to_owned(), inbox);
        }
        is_free
    }

    /// Whether the cluster was forgotten, and so its loop is to end. Under the lock: whoever makes another of that name writes it
    /// first and then looks for a loop, so either this one stays or they find none.
    pub fn retire(&self, cluster: &str) -> bool {
        let mut loops = lock(&self.loops);
        let gone = self.store.revision_of(&Key::cluster(cluster)).is_none();
        if gone {
            loops.remove(cluster);
            self.moves.forget(cluster);
        }
        gone
    }

    pub fn inbox(&self, cluster: &str) -> Option<mpsc::Sender<LoopEvent>> {
        lock(&self.loops).get(cluster).cloned()
    }

    /// Events that wait for the loops of all clusters.
    pub fn events_waiting(&self) -> usize {
        let loops = lock(&self.loops);
        let waiting = |inbox: &mpsc::Sender<LoopEvent>| inbox.max_capacity() - inbox.capacity();
        loops.values().map(waiting).sum()
    }

    /// A wake-up may be dropped when the loop is behind: it looks at everything anyway.
    pub fn wake(&self, cluster: &str) {
        if let Some(inbox) = self.inbox(cluster) {
            let _ = inbox.try_send(LoopEvent::Wake);
        }
    }

    /// The cluster that this node is part of. Asked for every event of every agent.
    pub fn cluster_of(&self, node: &str) -> Option<String> {
        let mut directory = lock(&self.homes);
        let home = directory.look(&self.store, &self.wishes).get(node);
        home.map(|home| home.cluster.clone())
    }

    /// Where each node is that is part of a cluster.
    pub fn homes(&self) -> Arc<Homes> {
        Arc::clone(lock(&self.homes).look(&self.store, &self.wishes))
    }

    // ---- orders

    pub fn deliver(&self, node: &str, order: Order, sealed: Vec<u8>) -> Result<(), Problem> {
        let id = order.id.clone();
        METERS.order_sent(&id);
        let delivery = Delivery {
            order: Some(order),
            sealed,
        };
        let message = coordinator_message::Message::Delivery(Box::new(delivery));
        let message = CoordinatorMessage {
            message: Some(message),
        };
        let sent = self.agents.send(node, message);
        if sent.is_err() {
            METERS.order_kept(&id);
        }
        sent
    }

    pub fn acknowledge(&self, node: &str, id: &str) {
        let message = coordinator_message::Message::Acknowledge(quorate_proto::v1::Acknowledge {
            id: id.to_owned(),
        });
        // An agent that is away reports the result again when it is back.
        let _ = self.agents.send(
            node,
            CoordinatorMessage {
                message: Some(message),
            },
        );
    }

    /// Whether it is on its way; if not, it is to be said again.
    pub fn pace(&self, node: &str, pace: quorate_proto::v1::Pace) -> bool {
        let message = CoordinatorMessage {
            message: Some(coordinator_message::Message::Pace(pace)),
        };
        self.agents.send(node, message).is_ok()
    }

    /// Sends a short order and waits for its result, which nobody keeps. For reads and for secrets.
    pub async fn ask(
        &self,
        node: &str,
        order: Order,
        patience: Duration,
    ) -> Result<OrderDone, Problem> {
        let id = order.id.clone();
        let kind = order
            .action
            .as_ref()
            .map_or("order", |action| action.kind());
        let (answer, result) = oneshot::channel();
        let ask = Ask {
            node: node.to_owned(),
            answer,
        };
        lock(&self.asks).insert(id.clone(), ask);
        let _asked = Asked {
            asks: &self.asks,
            id,
        };
        self.deliver(node, order, Vec::new())
            .map_err(|problem| problem.at(node))?;
        match tokio::time::timeout(patience, result).await {
            Ok(Ok(done)) => {
                if let Some(result) = &done.result {
                    tracing::info!(
                        order = %result.id,
                        %node,
                        %kind,
                        outcome = %result.outcome(),
                        duration_ms = result.duration_ms,
                        reason = result.problem.as_ref().map(Problem::reason),
                        "order finished"
                    );
                }
                Ok(done)
            }
            Ok(Err(_)) | Err(_) => Err(Problem::new(
                "agent-no-answer",
                format!(
                    "{node} did not answer {kind} within {} s",
                    patience.as_secs()
                ),
            )
            .at(node)
            .because("the agent was disconnected or is busy")
            .next(format!("quorate logs {node}"))),
        }
    }

    /// Gives the result to whoever asked this node; hands it back if nobody did. Another node's word is not the answer,
    /// whatever id it carries.
    pub fn answer(&self, node: &str, done: OrderDone) -> Option<OrderDone> {
        let id = done
            .result
            .as_ref()
            .map(|result| result.id.clone())
            .unwrap_or_default();
        let mut asks = lock(&self.asks);
        if asks.get(&id).is_none_or(|ask| ask.node != node) {
            return Some(done);
        }
        if let Some(ask) = asks.remove(&id) {
            // The asker may have lost patience.
            let _ = ask.answer.send(done);
        }
        None
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn stored(error: StoreError) -> Problem {
    if error.is_conflict() {
        return Problem::new(
            "refused-conflict",
            "somebody else changed the cluster at the same time",
        )
        .because(error.to_string())
        .next("look at the new state (quorate status), then apply again");
    }
    Problem::new("store", error.to_string()).at("the coordinator's state")
}
