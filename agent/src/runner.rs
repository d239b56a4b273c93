//! Accepts orders from the link, runs them in sequence or concurrently, and reports their results.
//!
//! [`admission`] decides whether an order runs, and [`executor`] runs it, either [`in_process`] or in a transient [`unit`](mod@unit).
//! [`recover`] decides what happens to orders that were running when the agent stopped.

pub mod admission;
mod cancel;
mod censor;
pub mod executor;
pub mod file_watch;
pub mod in_process;
pub mod progress;
mod queue;
pub mod recover;
pub mod sealed;
pub mod systemd;
pub mod unit;

use crate::isolation::Isolation;
use crate::link::outbox::Outbox;
use crate::link::{Handler, LinkState};
use crate::observe::Changed;
use crate::paths::Paths;
use crate::state::fence::{self, Fence};
use crate::state::journal::Journal;
use crate::state::order_id::is_order_id;
use admission::Decision;
use prost::Message;
use queue::Work;
use quorate_proto::limits::PROTOCOL;
use quorate_proto::sync::lock;
use quorate_proto::v1::{
    self, Code, Delivery, Hello, JoinMaterial, NodeReport, Order, OrderDone, OrderResult,
    OrderStatus, Pace, Problem, Welcome,
};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::task::TaskTracker;

/// The most orders that may wait for the running unit. The coordinator never has this many in progress on one node.
pub const UNIT_QUEUE: usize = 32;
/// The most short orders that run concurrently.
pub const IN_PROCESS_CONCURRENCY: usize = 4;
/// The most short orders that may be accepted but unfinished.
pub const IN_PROCESS_QUEUE: usize = 64;

/// An order and the name of its unit, as passed to a launcher.
pub struct Job {
    pub order: Order,
    pub unit: String,
}

/// How a job ended.
pub enum JobOutcome {
    Finished(Box<OrderResult>, Option<Box<JoinMaterial>>),
    /// It did not start, and so had no effect.
    NotStarted(Problem),
    /// It died without a result.
    Lost(Problem),
}

/// Runs orders, either in the agent's process or in units that survive a restart of the agent.
#[tonic::async_trait]
pub trait Launcher: Send + Sync + 'static {
    /// Starts the job and waits for it to end.
    async fn run(&self, job: &Job) -> JobOutcome;
    /// Waits for a job that was started before the agent restarted.
    async fn attach(&self, job: &Job) -> JobOutcome;
    async fn is_active(&self, unit: &str) -> bool;
}

pub type Observe = Arc<
    dyn Fn(u64, Pace, Changed) -> Pin<Box<dyn Future<Output = NodeReport> + Send>> + Send + Sync,
>;

pub struct Settings {
    pub paths: Paths,
    pub node_id: String,
    pub node_name: String,
    /// Runs short orders inside the agent's process.
    pub short: Arc<dyn Launcher>,
    pub units: Arc<dyn Launcher>,
    pub observe: Observe,
    /// Passes each welcome to the task that stores the identity.
    pub announced: watch::Sender<Welcome>,
    pub on_change: Box<dyn Fn(&LinkState) + Send + Sync>,
    pub isolation: Arc<Isolation>,
}

pub struct Runner {
    settings: Settings,
    outbox: Arc<Outbox>,
    records: Mutex<Records>,
    unit_queue: mpsc::Sender<Work>,
    short_permits: Arc<Semaphore>,
    /// Held while an exclusive order runs.
    exclusive: tokio::sync::Mutex<()>,
    tasks: TaskTracker,
    /// Whether an order has written Kubernetes objects since the last report started.
    wrote_objects: AtomicBool,
    weak_self: std::sync::Weak<Runner>,
}

struct Records {
    journal: Journal,
    fence: Fence,
}

impl Runner {
    /// Opens the journal, recovers unfinished orders, and starts processing the queue.
    pub async fn start(settings: Settings, outbox: Arc<Outbox>) -> Result<Arc<Self>, Problem> {
        let opened = Journal::open(&settings.paths)?;
        for problem in &opened.problems {
            tracing::error!(%problem, "quarantined a damaged journal entry");
        }
        // The journal also implies a fence, in case the stored fence was lost.
        let mut fence = fence::load(&settings.paths)?;
        fence.merge(opened.fence);
        let (unit_queue, waiting) = mpsc::channel(UNIT_QUEUE);
        let runner = Arc::new_cyclic(|weak_self| Runner {
            settings,
            outbox,
            records: Mutex::new(Records {
                journal: opened.journal,
                fence,
            }),
            unit_queue,
            short_permits: Arc::new(Semaphore::new(IN_PROCESS_CONCURRENCY)),
            exclusive: tokio::sync::Mutex::new(()),
            tasks: TaskTracker::new(),
            wrote_objects: AtomicBool::new(false),
            weak_self: weak_self.clone(),
        });
        let recovered = queue::recover(&runner).await?;
        tokio::spawn(queue::run_units(
            Arc::downgrade(&runner),
            recovered,
            waiting,
        ));
        Ok(runner)
    }

    /// Waits for short orders to finish. Units keep running without the agent.
    pub async fn short_orders_done(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        lock(&self.records)
    }

    fn receive(&self, order: Order, sealed: &[u8]) -> Result<(), Problem> {
        let mut records = self.records();
        let entry = if is_order_id(&order.id) {
            records.journal.get(&order.id)?
        } else {
            None
        };
        match admission::decide(entry.as_ref(), &order, &records.fence) {
            Decision::Start | Decision::Recompute => self.begin(&mut records, order, sealed),
            Decision::AlreadyRunning => {
                self.outbox.accepted(&order.id);
                Ok(())
            }
            Decision::ReturnRecorded(result) => {
                self.outbox.done(OrderDone::from(*result));
                Ok(())
            }
            Decision::Refuse(problem) => Err(problem),
        }
    }

    /// Persists the order, then confirms that it is accepted, and only then starts it.
    fn begin(
        &self,
        records: &mut Records,
        order: Order,
        sealed_part: &[u8],
    ) -> Result<(), Problem> {
        let id = order.id.clone();
        let permit = if queue::is_queued(&order) {
            Some(self.unit_queue.try_reserve().map_err(|_| busy(&id))?)
        } else if self.tasks.len() >= IN_PROCESS_QUEUE {
            return Err(busy(&id));
        } else {
            None
        };
        if records.fence.raise(&order) {
            fence::store(&self.settings.paths, &records.fence)?;
        }
        if !sealed_part.is_empty() {
            sealed::put(&self.settings.paths, &id, sealed_part)?;
        }
        records.journal.accept(order, !sealed_part.is_empty())?;
        self.outbox.accepted(&id);
        match permit {
            Some(permit) => permit.send(Work::Run(id)),
            None => self.spawn_unqueued(id),
        }
        Ok(())
    }

    fn spawn_unqueued(&self, id: String) {
        let runner = self.weak_self.clone();
        let permits = self.short_permits.clone();
        self.tasks.spawn(async move {
            let _permit = match runner.upgrade().is_some_and(|it| it.has_peers(&id)) {
                true => None,
                false => permits.acquire_owned().await.ok(),
            };
            if let Some(runner) = runner.upgrade() {
                queue::run_unqueued(&runner, &id).await;
            }
        });
    }

    fn has_peers(&self, id: &str) -> bool {
        let entry = self.records().journal.get(id).ok().flatten();
        let action = entry.and_then(|entry| entry.order.action);
        action.is_some_and(|action| action.properties().has_peers)
    }

    fn refuse(&self, id: String, kind: &str, problem: Problem) {
        let reason = problem.reason();
        tracing::warn!(order = %id, %kind, outcome = %"refused", reason, "order refused");
        let result = OrderResult::unsuccessful(&id, OrderStatus::Refused, problem);
        self.outbox.done(result.into());
    }

    fn finish(&self, result: OrderResult, material: Option<JoinMaterial>) {
        let id = result.id.clone();
        let entry = self.records().journal.get(&id).ok().flatten();
        let order = entry.map(|entry| entry.order).unwrap_or_default();
        let problem = result.problem.as_ref();
        let reason = problem.map(|problem| problem.reason_of_order(kind_of(&order)));
        tracing::info!(
            order = %id,
            operation = %order.operation,
            kind = %kind_of(&order),
            outcome = %result.outcome(),
            duration_ms = result.duration_ms,
            reason,
            "order finished"
        );
        if order
            .action
            .is_some_and(|action| action.properties().writes_objects)
        {
            self.wrote_objects.store(true, Ordering::Relaxed);
        }
        if let Err(problem) = self.records().journal.finish(result.clone()) {
            tracing::error!(order = id, %problem, "cannot store the result; keeping it in memory");
        }
        self.outbox.done(OrderDone {
            result: Some(result),
            sealed: material.map(|m| m.encode_to_vec()).unwrap_or_default(),
            ..OrderDone::default()
        });
        self.outbox.report_now();
        sealed::discard(&self.settings.paths, &id);
        progress::discard(&self.settings.paths, &id);
        cancel::discard(&self.settings.paths, &id);
    }
}

#[tonic::async_trait]
impl Handler for Runner {
    fn hello(&self) -> Hello {
        let records = self.records();
        Hello {
            node_id: self.settings.node_id.clone(),
            node_name: self.settings.node_name.clone(),
            boot_id: crate::host::machine::boot_id(&self.settings.paths),
            agent_version: env!("CARGO_PKG_VERSION").to_owned(),
            highest_epoch: records.fence.epoch,
            epoch_proof: records.fence.proof.clone(),
            epoch_only: false,
            protocol: PROTOCOL,
            running_orders: records.journal.unfinished(),
            finished_unacknowledged: records.journal.unacknowledged(),
        }
    }

    fn welcome(&self, welcome: &Welcome) -> Result<(), Problem> {
        let mut records = self.records();
        records.fence.admit_epoch(welcome.epoch)?;
        if records
            .fence
            .raise_with_proof(welcome.epoch, &welcome.epoch_proof)
        {
            fence::store(&self.settings.paths, &records.fence)?;
        }
        self.settings.announced.send_replace(welcome.clone());
        Ok(())
    }

    fn deliver(&self, delivery: Delivery) {
        let Some(order) = delivery.order else {
            tracing::warn!("ignoring a delivery that has no order");
            return;
        };
        let id = order.id.clone();
        let kind = kind_of(&order);
        if let Err(problem) = self.receive(order, &delivery.sealed) {
            self.refuse(id, kind, problem);
        }
    }

    fn acknowledge(&self, id: &str) {
        if let Err(problem) = self.records().journal.acknowledge(id) {
            tracing::warn!(order = id, %problem, "cannot record the acknowledgement");
        }
    }

    fn cancel(&self, id: &str) {
        // The lock is held so that the order cannot finish between the check and the request, which would leave the file behind.
        let records = self.records();
        if records.journal.unfinished().iter().any(|it| it == id)
            && let Err(problem) = cancel::request(&self.settings.paths, id)
        {
            tracing::warn!(order = id, %problem, "cannot cancel the order");
        }
    }

    fn unacknowledged(&self) -> Vec<OrderResult> {
        let mut records = self.records();
        let ids = records.journal.unacknowledged();
        ids.iter()
            .filter_map(|id| records.journal.result(id))
            .collect()
    }

    async fn report(&self, sequence: u64, pace: Pace, fresh: bool) -> NodeReport {
        let changed = match (self.wrote_objects.swap(false, Ordering::Relaxed), fresh) {
            (true, _) => Changed::Objects,
            (false, true) => Changed::Node,
            (false, false) => Changed::Nothing,
        };
        (self.settings.observe)(sequence, pace, changed).await
    }

    fn withdraw_traffic(&self, all_services: bool) {
        crate::traffic::scope::store(&self.settings.paths, all_services);
    }

    fn filter_node_ports(&self, filter: &v1::NodePortFilter) {
        crate::traffic::node_ports::store(&self.settings.paths, filter);
    }

    fn changed(&self, state: &LinkState) {
        (self.settings.on_change)(state);
    }

    fn heard(&self, sent_ms: u64) {
        self.settings.isolation.acknowledged(sent_ms);
    }

    fn isolation(&self, settings: &v1::Isolation) {
        self.settings.isolation.set_policy(settings);
    }
}

fn kind_of(order: &Order) -> &'static str {
    order.action.as_ref().map_or("unknown", |it| it.kind())
}

fn busy(id: &str) -> Problem {
    Problem::new(Code::NodeBusy, "too many orders are queued on this node").at(id)
}

#[cfg(test)]
mod tests;
