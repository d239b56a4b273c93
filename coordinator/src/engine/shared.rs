//! The handle that the clusters' loops and the operators' requests share: the store, the agents, the clock and the in-
//! memory caches.

pub mod inbox;
mod per_cluster;
pub mod timers;

use crate::engine::agents::{AgentState, Agents};
use crate::engine::events::operation::OperationEvents;
use crate::engine::events::status::StatusEvents;
use crate::engine::mutex::lock;
pub use crate::engine::state::artifacts::ArtifactChoice; // TEMP
use crate::engine::state::cache::{CachedCluster, ClusterCache};
use crate::engine::state::node_index::{Homes, NodeIndex};
use crate::engine::state::{
    ClusterRecord, OperationRecord, OrderRecord, SlotRecord, stored, unknown_cluster,
};
use crate::meters::METERS;
use crate::store::{Entry, Key, Kind, Prefix, Revision, Store, Transaction};
use inbox::LoopEvent;
use per_cluster::PerCluster;
use quorate_planner::model::{Answer, Facts, Intent, Time};
use quorate_planner::round;
use quorate_planner::round::Round;
use quorate_proto::v1::{
    CoordinatorMessage, Delivery, Order, OrderDone, Problem, coordinator_message,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use timers::Timers;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// How long an answer may take beyond the order's own timeout, for the round trip.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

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
    pub ids: Ids,
    pub decide: Decide,
    tasks: Mutex<JoinSet<()>>,
    pub agents: Arc<dyn Agents>,
    pub artifacts: Arc<dyn ArtifactChoice>,
    pub epoch: u64,
    pub version: String,
    loops: Mutex<BTreeMap<String, mpsc::Sender<LoopEvent>>>,
    /// Operations under way.
    pub operation_events: OperationEvents,
    pub status_events: StatusEvents,
    asks: Mutex<BTreeMap<String, PendingQuery>>,
    homes: Mutex<NodeIndex>,
    pub cache: ClusterCache,
    pub timers: PerCluster<Timers>,
    /// The last answer to a storage check.
    pub storage: PerCluster<Answer>,
    /// Why the last snapshot failed, by node.
    pub snapshot_failures: PerCluster<BTreeMap<String, Problem>>,
}

/// Who was asked, and where the answer goes.
struct PendingQuery {
    node: String,
    answer: oneshot::Sender<OrderDone>,
}

/// Forgets the question when it ends, also with a caller that has gone.
struct QueryGuard<'a> {
    asks: &'a Mutex<BTreeMap<String, PendingQuery>>,
    id: String,
}

impl Drop for QueryGuard<'_> {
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
            operation_events: OperationEvents::default(),
            status_events: StatusEvents::default(),
            asks: Mutex::default(),
            homes: Mutex::default(),
            cache: ClusterCache::default(),
            timers: PerCluster::default(),
            storage: PerCluster::default(),
            snapshot_failures: PerCluster::default(),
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

    pub fn now(&self) -> Time {
        Time(self.now_ms())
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
    pub fn cached_cluster(&self, name: &str) -> Result<Option<CachedCluster>, Problem> {
        self.cache.get(&self.store, name).map_err(stored)
    }

    /// Of all clusters that can be read.
    pub fn cached_clusters(&self) -> Vec<CachedCluster> {
        let names = self
            .store
            .revisions(&Prefix::all(Kind::Cluster))
            .into_iter();
        names
            .filter_map(|(name, _)| self.cached_cluster(&name).ok()?)
            .collect()
    }

    /// The record with its revision in the store. It is an error if the cluster does not exist.
    pub fn cluster_entry(&self, name: &str) -> Result<Entry<ClusterRecord>, Problem> {
        let entry = self.store.entry(&Key::cluster(name)).map_err(stored)?;
        entry.ok_or_else(|| unknown_cluster(name))
    }

    pub async fn commit(&self, transaction: Transaction) -> Result<Revision, Problem> {
        self.store.commit(transaction).await.map_err(stored)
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
        Ok(vec![self.cluster_entry(name)?.value])
    }

    pub fn operation(&self, id: &str) -> Result<Option<OperationRecord>, Problem> {
        self.store.read(&Key::operation(id)).map_err(stored)
    }

    /// The operation under way, unless it was cancelled: whoever asks for the same again gets a new one.
    pub fn running_operation(&self, record: &ClusterRecord) -> Result<Option<String>, Problem> {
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
            self.status_events.forget(cluster);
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
        let home = directory.look(&self.store, &self.cache).get(node);
        home.map(|home| home.cluster.clone())
    }

    /// Where each node is that is part of a cluster.
    pub fn homes(&self) -> Arc<Homes> {
        Arc::clone(lock(&self.homes).look(&self.store, &self.cache))
    }

    // ---- orders

    /// Fails if the agent is not connected or its queue is full.
    pub fn send(&self, node: &str, message: coordinator_message::Message) -> Result<(), Problem> {
        let message = Some(message);
        self.agents.send(node, CoordinatorMessage { message })
    }

    pub fn deliver(&self, node: &str, order: Order, sealed: Vec<u8>) -> Result<(), Problem> {
        let id = order.id.clone();
        METERS.order_sent(&id);
        let delivery = Delivery {
            order: Some(order),
            sealed,
        };
        let message = coordinator_message::Message::Delivery(Box::new(delivery));
        let sent = self.send(node, message);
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
        let _ = self.send(node, message);
    }

    /// Whether it is on its way; if not, it is to be said again.
    pub fn pace(&self, node: &str, pace: quorate_proto::v1::Pace) -> bool {
        self.send(node, coordinator_message::Message::Pace(pace))
            .is_ok()
    }

    /// Sends a short order and waits for its result, which nobody keeps. For reads and for secrets.
    pub async fn ask(&self, node: &str, order: Order) -> Result<OrderDone, Problem> {
        let patience = Duration::from_secs(order.timeout_seconds.into()) + ANSWER_MARGIN;
        let id = order.id.clone();
        let kind = order
            .action
            .as_ref()
            .map_or("order", |action| action.kind());
        let (answer, result) = oneshot::channel();
        let ask = PendingQuery {
            node: node.to_owned(),
            answer,
        };
        lock(&self.asks).insert(id.clone(), ask);
        let _asked = QueryGuard {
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

    /// Gives the result to whoever asked this node, and acknowledges it; hands it back if nobody did. Another node's word is not the answer,
    /// whatever id it carries.
    pub fn answer(&self, node: &str, done: Box<OrderDone>) -> Option<Box<OrderDone>> {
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
            let _ = ask.answer.send(*done);
        }
        drop(asks);
        self.acknowledge(node, &id);
        None
    }
}
