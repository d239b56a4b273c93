//! The handle that the clusters' loops and the operators' requests share: the store, the agents, the clock and the caches.

pub mod inbox;
pub mod machines;
mod per_cluster;
mod steady_clock;
pub mod timers;

use crate::agents::gate::Gate;
use crate::agents::{AgentState, Agents};
use crate::events::operation::OperationEvents;
use crate::events::status::StatusEvents;
use inbox::LoopEvent;
use per_cluster::PerCluster;
use quorate_access::auth::{JoinRecord, NodeRecord, Placement};
use quorate_planner::diagnosis::Checked;
use quorate_planner::model::{
    CoordinatorQuorum, DesiredState, Facts, Inputs, SteadyClock, StorageCheck, Time,
};
use quorate_planner::round;
use quorate_planner::round::Round;
use quorate_planner::unattended::{self, Agenda, Backlog};
use quorate_proto::mask::Secrets;
use quorate_proto::sync::lock;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    CheckLine, Code, CoordinatorMessage, Delivery, Finding, Order, OrderDone, Problem,
    coordinator_message,
};
use quorate_state::artifacts::ArtifactChoice;
use quorate_state::backups::SiteReport;
use quorate_state::cache::{CachedCluster, ClusterCache};
use quorate_state::disclosure;
use quorate_state::node_index::{NodeIndex, NodePlacements};
use quorate_state::{
    ClusterRecord, MembershipLockRecord, OperationRecord, OrderRecord, store_error, unknown_cluster,
};
use quorate_store::{Entry, Key, Kind, Prefix, Revision, Store, Transaction};
use quorate_system::instruments::INSTRUMENTS;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steady_clock::RunningClock;
use timers::Timers;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// How long an answer may take beyond the order's own timeout, for the round trip.
const ANSWER_MARGIN: Duration = Duration::from_secs(5);

/// Returns Unix milliseconds. Tests supply a virtual clock.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Generates IDs that sort by age. A simulation derives them from its seed.
pub type IdGenerator = Arc<dyn Fn() -> ulid::Ulid + Send + Sync>;

/// The planner. A simulation substitutes a faulty one to prove that its checks detect the fault.
pub type Decide = Arc<dyn Fn(&Facts, &DesiredState, Time) -> Round + Send + Sync>;

/// The planner's choice of unattended work, which a simulation substitutes too.
pub type Choose = fn(Inputs<'_>, &Backlog) -> Agenda;

pub struct Shared {
    pub store: Arc<Store>,
    pub clock: Clock,
    steady_clock: Mutex<RunningClock>,
    /// When this coordinator started listening to agents.
    pub started_ms: u64,
    pub ids: IdGenerator,
    pub decide: Decide,
    pub choose: Choose,
    tasks: Mutex<JoinSet<()>>,
    pub agents: Arc<dyn Agents>,
    pub artifacts: Arc<dyn ArtifactChoice>,
    pub epoch: u64,
    pub version: String,
    loops: Mutex<BTreeMap<String, mpsc::Sender<LoopEvent>>>,
    /// The event streams of running operations.
    pub operation_events: OperationEvents,
    pub status_events: StatusEvents,
    queries: Mutex<BTreeMap<String, PendingQuery>>,
    node_placements: Mutex<NodeIndex>,
    pub cache: ClusterCache,
    /// The failed checks, by the cluster's ID.
    pub checked: PerCluster<Checked>,
    /// Why the link of the vendor's application did not answer when it was last tried.
    pub link_failure: Mutex<Option<CheckLine>>,
    /// When the licence of the vendor's application expires, in Unix seconds, with the name of its cluster.
    pub licence_expiry: Mutex<Option<(String, i64)>>,
    /// The finding of each channel of the notifications. Every cluster shows them.
    pub channels: Mutex<Vec<Finding>>,
    pub timers: PerCluster<Timers>,
    /// The last answer to a storage check.
    pub storage: PerCluster<StorageCheck>,
    /// Why the last snapshot failed, by node.
    pub snapshot_failures: PerCluster<BTreeMap<String, Problem>>,
    pub backups: PerCluster<SiteReport>,
    /// The unattended work that the last round chose or postponed.
    pub agendas: PerCluster<Agenda>,
    pub coordinators: Mutex<CoordinatorsStatus>,
    pub leader: machines::Leader,
}

/// What the clusters know about the coordinators.
#[derive(Clone, Default, PartialEq)]
pub struct CoordinatorsStatus {
    pub facts: CoordinatorQuorum,
    pub notices: Vec<String>,
}

/// The node that was queried, and the channel for its answer.
struct PendingQuery {
    node: String,
    answer: oneshot::Sender<OrderDone>,
}

/// Removes the pending query on drop, even if the caller was cancelled.
struct QueryGuard<'a> {
    queries: &'a Mutex<BTreeMap<String, PendingQuery>>,
    id: String,
}

impl Drop for QueryGuard<'_> {
    fn drop(&mut self) {
        lock(self.queries).remove(&self.id);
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
            steady_clock: Mutex::new(RunningClock::load(&store, Time(clock()))),
            store,
            started_ms: clock(),
            clock,
            ids: Arc::new(ulid::Ulid::generate),
            decide: Arc::new(round::next),
            choose: unattended::choose,
            tasks: Mutex::default(),
            agents: Arc::new(Gate(agents)),
            artifacts,
            epoch,
            version: version.to_owned(),
            loops: Mutex::default(),
            operation_events: OperationEvents::default(),
            status_events: StatusEvents::default(),
            queries: Mutex::default(),
            node_placements: Mutex::default(),
            cache: ClusterCache::default(),
            checked: PerCluster::default(),
            link_failure: Mutex::default(),
            licence_expiry: Mutex::default(),
            channels: Mutex::default(),
            timers: PerCluster::default(),
            storage: PerCluster::default(),
            snapshot_failures: PerCluster::default(),
            backups: PerCluster::default(),
            agendas: PerCluster::default(),
            coordinators: Mutex::default(),
            leader: machines::Leader::default(),
        }
    }

    pub fn with_ids(mut self, ids: IdGenerator) -> Self {
        self.ids = ids;
        self
    }

    pub fn with_decide(mut self, decide: Decide) -> Self {
        self.decide = decide;
        self
    }

    pub fn coordinator_facts(&self) -> CoordinatorQuorum {
        lock(&self.coordinators).facts.clone()
    }

    pub fn may_start(&self, cluster: &str, work: unattended::Work) -> bool {
        self.agendas
            .get(cluster)
            .is_some_and(|agenda| agenda.background.contains(&work))
    }

    pub fn steady_clock(&self) -> SteadyClock {
        lock(&self.steady_clock).read(|| self.now())
    }

    /// Lets the next coordinator continue the clock.
    pub async fn store_steady_clock(&self, clock: &SteadyClock) -> Result<(), Problem> {
        let stored = Transaction::new().put(steady_clock::key(), clock);
        self.commit(stored).await.map(drop)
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

    /// Spawns a task that runs until the engine stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = lock(&self.tasks);
        // Reap finished tasks, which would otherwise accumulate.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(Box::pin(task));
    }

    /// Aborts all tasks at their next await, as a crash would. The next start continues from the store.
    pub fn stop(&self) {
        lock(&self.tasks).abort_all();
        lock(&self.loops).clear();
    }

    // ---- records

    pub fn cluster(&self, name: &str) -> Result<Option<ClusterRecord>, Problem> {
        self.store.read(&Key::cluster(name)).map_err(store_error)
    }

    /// The cached record, for frequent read-only access.
    pub fn cached_cluster(&self, name: &str) -> Result<Option<CachedCluster>, Problem> {
        self.cache.get(&self.store, name).map_err(store_error)
    }

    /// The cached records of all readable clusters.
    pub fn cached_clusters(&self) -> Vec<CachedCluster> {
        let names = self.store.revisions(&Prefix::all(Kind::Cluster));
        let cached = |(name, _): (String, Revision)| self.cached_cluster(&name).ok()?;
        names.into_iter().filter_map(cached).collect()
    }

    /// The record with its revision in the store. It is an error if the cluster does not exist.
    pub fn cluster_entry(&self, name: &str) -> Result<Entry<ClusterRecord>, Problem> {
        let entry = self.store.entry(&Key::cluster(name)).map_err(store_error)?;
        entry.ok_or_else(|| unknown_cluster(name))
    }

    pub async fn commit(&self, transaction: Transaction) -> Result<Revision, Problem> {
        self.store.commit(transaction).await.map_err(store_error)
    }

    /// Stores an audit record by itself.
    pub async fn audit(&self, who: &str, what: &str, detail: String) -> Result<(), Problem> {
        let transaction = Transaction::new().audit(who, what, detail);
        self.commit(transaction).await.map(drop)
    }

    pub fn clusters(&self) -> Result<Vec<ClusterRecord>, Problem> {
        self.store.all(Kind::Cluster).map_err(store_error)
    }

    /// The named cluster, which must exist, or all clusters if `name` is empty.
    pub fn clusters_named(&self, name: &str) -> Result<Vec<ClusterRecord>, Problem> {
        if name.is_empty() {
            return self.clusters();
        }
        Ok(vec![self.cluster_entry(name)?.value])
    }

    pub fn operation(&self, id: &str) -> Result<Option<OperationRecord>, Problem> {
        let stored = self.store.read(&Key::operation(id)).map_err(store_error)?;
        Ok(stored.map(|operation| disclosure::public(&self.store, operation)))
    }

    /// The running operation, unless it was cancelled. Repeating a cancelled request starts a new operation.
    pub fn running_operation(&self, record: &ClusterRecord) -> Result<Option<String>, Problem> {
        let Some(id) = &record.operation else {
            return Ok(None);
        };
        let operation = self.operation(id)?;
        let operation = operation.filter(|it| it.cancelled_by.is_none());
        Ok(operation.map(|it| it.id))
    }

    pub fn membership_lock(&self, cluster: &str) -> Result<Option<MembershipLockRecord>, Problem> {
        self.store
            .read(&Key::membership_lock(cluster))
            .map_err(store_error)
    }

    pub fn pending_orders(&self, cluster: &str) -> Result<Vec<OrderRecord>, Problem> {
        let orders = Prefix::under(Kind::Order, &[cluster]);
        let found = self.store.scan(&orders).map_err(store_error)?;
        Ok(found.into_iter().map(|(_, record)| record).collect())
    }

    /// The machines that have enrolled to join the cluster, by name.
    pub fn joins(&self, cluster: &str) -> Result<Vec<(String, JoinRecord)>, Problem> {
        let all = self.store.scan::<JoinRecord>(&Prefix::all(Kind::Join));
        let mut all = all.map_err(store_error)?;
        all.retain(|(_, it)| it.placement.cluster == cluster);
        Ok(all)
    }

    /// Adds the deletion of the records that belong to a cluster's machines.
    pub fn without_work(
        &self,
        cluster: &str,
        transaction: Transaction,
    ) -> Result<Transaction, Problem> {
        let transaction = transaction
            .delete(Key::membership_lock(cluster))
            .delete(Key::failed_checks(cluster))
            .delete_all(Prefix::under(Kind::Order, &[cluster]))
            .delete_all(Prefix::under(Kind::Finding, &[cluster]));
        Ok(self
            .joins(cluster)?
            .iter()
            .fold(transaction, |it, (node, _)| it.delete(Key::join(node))))
    }

    /// The cluster and the roles to which its join token limits the machine that is enrolled under this name.
    pub fn token_placement(&self, name: &str) -> Result<Option<Placement>, Problem> {
        let Some(id) = self.store.read::<String>(&Key::node_name(name))? else {
            return Ok(None);
        };
        let node = self.store.read::<NodeRecord>(&Key::node(&id))?;
        Ok(node.and_then(|it| it.placement))
    }

    /// The record of the cluster that this node belongs to.
    pub fn record_of(&self, node: &str) -> Result<Option<Arc<ClusterRecord>>, Problem> {
        match self.cluster_of(node) {
            Some(cluster) => Ok(self.cached_cluster(&cluster)?.map(|it| it.record)),
            None => Ok(None),
        }
    }

    /// The secrets that the charts of the node's cluster declare.
    pub fn secrets_on(&self, node: &str) -> Secrets {
        match self.record_of(node) {
            Ok(Some(record)) => Secrets::of_addons(&record.spec.manifests),
            Ok(None) | Err(_) => Secrets::default(),
        }
    }

    pub fn agents_of(&self, record: &ClusterRecord) -> BTreeMap<String, AgentState> {
        let nodes = record.spec.nodes.iter();
        let agents = nodes.filter_map(|node| self.agents.get(&node.config.name));
        agents.map(|agent| (agent.name.clone(), agent)).collect()
    }

    /// The node's agent, if it is connected.
    pub fn connected(&self, node: &str) -> Option<AgentState> {
        self.agents.get(node).filter(|agent| agent.connected)
    }

    // ---- loops

    /// Registers the inbox of a cluster's loop. Returns false if another loop is registered.
    pub fn register(&self, cluster: &str, inbox: mpsc::Sender<LoopEvent>) -> bool {
        let mut loops = lock(&self.loops);
        let is_free = loops.get(cluster).is_none_or(mpsc::Sender::is_closed);
        if is_free {
            loops.insert(cluster.to_owned(), inbox);
        }
        is_free
    }

    /// Unregisters the loop and returns true if the cluster was forgotten. A new cluster of that name is written before its loop is looked
    /// up, so under the lock either this loop stays or the lookup finds none.
    pub fn retire(&self, cluster: &str) -> bool {
        let mut loops = lock(&self.loops);
        let gone = self.store.revision_of(&Key::cluster(cluster)).is_none()
            && self.machines_of(cluster).is_none();
        if gone {
            loops.remove(cluster);
            self.status_events.forget(cluster);
        }
        gone
    }

    /// The loop of the coordinators' etcd also runs the operations on their machines, even while there is no such etcd.
    pub fn machines_of(&self, cluster: &str) -> Option<Arc<dyn machines::Machines>> {
        (cluster == quorate_proto::coordinators::CLUSTER).then(|| self.leader.machines())?
    }

    pub fn inbox(&self, cluster: &str) -> Option<mpsc::Sender<LoopEvent>> {
        lock(&self.loops).get(cluster).cloned()
    }

    /// The number of events that are queued for all clusters' loops.
    pub fn events_waiting(&self) -> usize {
        let loops = lock(&self.loops);
        let waiting = |inbox: &mpsc::Sender<LoopEvent>| inbox.max_capacity() - inbox.capacity();
        loops.values().map(waiting).sum()
    }

    /// A wake-up may be dropped if the inbox is full, because the next round observes everything anyway.
    pub fn wake(&self, cluster: &str) {
        if let Some(inbox) = self.inbox(cluster) {
            let _ = inbox.try_send(LoopEvent::Wake);
        }
    }

    /// The cluster that this node belongs to. This is called for every event of every agent.
    pub fn cluster_of(&self, node: &str) -> Option<String> {
        let mut index = lock(&self.node_placements);
        let placement = index.refresh(&self.store, &self.cache).get(node);
        placement.map(|placement| placement.cluster.clone())
    }

    /// The cluster and roles of every node that belongs to a cluster.
    pub fn node_placements(&self) -> Arc<NodePlacements> {
        Arc::clone(lock(&self.node_placements).refresh(&self.store, &self.cache))
    }

    // ---- orders

    /// Fails if the agent is not connected, its queue is full, or the [`Gate`] refuses the message.
    pub fn send(&self, node: &str, message: coordinator_message::Message) -> Result<(), Problem> {
        let message = Some(message);
        self.agents.send(node, CoordinatorMessage { message })
    }

    pub fn deliver(&self, node: &str, order: Order, sealed: Vec<u8>) -> Result<(), Problem> {
        // Enrollments and changes of a cluster are each checked, but one of each can be stored at the same moment.
        if let Some(placement) = self.token_placement(node)?
            && let Some(record) = self.record_of(node)?
            && let Some(problem) = placement.exceeded_by(&record.spec, node)
        {
            return Err(problem);
        }
        let id = order.id.clone();
        INSTRUMENTS.order_sent(&id);
        let delivery = Delivery {
            order: Some(order),
            sealed,
        };
        let message = coordinator_message::Message::Delivery(Box::new(delivery));
        let sent = self.send(node, message);
        if sent.is_err() {
            INSTRUMENTS.order_kept(&id);
        }
        sent
    }

    pub fn acknowledge(&self, node: &str, id: &str) {
        let message = coordinator_message::Message::Acknowledge(quorate_proto::v1::Acknowledge {
            id: id.to_owned(),
        });
        // A disconnected agent reports the result again when it reconnects.
        let _ = self.send(node, message);
    }

    /// Sends the report interval. Returns false if it must be sent again.
    pub fn send_pace(&self, node: &str, pace: quorate_proto::v1::Pace) -> bool {
        self.send(node, coordinator_message::Message::Pace(pace))
            .is_ok()
    }

    /// An order that names no cluster and no node.
    pub fn order(&self, seconds: u32, action: Action) -> Order {
        Order {
            id: self.new_id().to_string(),
            epoch: self.epoch,
            timeout_seconds: seconds,
            action: Some(action),
            ..Order::default()
        }
    }

    /// Sends a short order and waits for its result, which is not stored. Used for reads and for secrets.
    pub async fn query(&self, node: &str, order: Order) -> Result<OrderDone, Problem> {
        self.query_with_secrets(node, order, Vec::new()).await
    }

    pub async fn query_with_secrets(
        &self,
        node: &str,
        order: Order,
        sealed: Vec<u8>,
    ) -> Result<OrderDone, Problem> {
        let timeout = Duration::from_secs(order.timeout_seconds.into()) + ANSWER_MARGIN;
        let id = order.id.clone();
        let kind = order.action.as_ref().map_or("order", |it| it.kind());
        let (answer, result) = oneshot::channel();
        let ask = PendingQuery {
            node: node.to_owned(),
            answer,
        };
        lock(&self.queries).insert(id.clone(), ask);
        let _guard = QueryGuard {
            queries: &self.queries,
            id,
        };
        self.deliver(node, order, sealed)
            .map_err(|problem| problem.at(node))?;
        match tokio::time::timeout(timeout, result).await {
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
                Code::AgentNoAnswer,
                format!(
                    "{node} did not answer {kind} within {} s",
                    timeout.as_secs()
                ),
            )
            .at(node)
            .because("the agent was disconnected or is busy")
            .next(format!("quorate logs {node}"))),
        }
    }

    /// Passes the result to the query that waits for it, and acknowledges it. Returns the result if no query waits for it from this node: a
    /// result from another node is not accepted, whatever its ID.
    pub fn answer(&self, node: &str, done: Box<OrderDone>) -> Option<Box<OrderDone>> {
        let id = done.result.as_ref().map_or("", |it| &it.id).to_owned();
        let mut queries = lock(&self.queries);
        if queries.get(&id).is_none_or(|ask| ask.node != node) {
            return Some(done);
        }
        if let Some(ask) = queries.remove(&id) {
            // The query may have timed out.
            let _ = ask.answer.send(*done);
        }
        drop(queries);
        self.acknowledge(node, &id);
        None
    }
}
