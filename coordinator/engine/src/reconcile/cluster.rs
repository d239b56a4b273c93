//! The task that runs one cluster's loop: it collects events, and decides when the next round runs.

use super::coordinators::CoordinatorSteps;
use super::panics;
use super::round::Reconciler;
use crate::agents::AgentState;
use crate::execute::results::{self, RESULT_BATCH, ReceivedResult};
use crate::execute::{LoopState, prerequisites};
use crate::operations;
use crate::shared::Shared;
use crate::shared::inbox::{Fetched, LoopEvent};
use quorate_planner::controllers::dead;
use quorate_planner::model::StepKind;
use quorate_planner::model::Time;
use quorate_proto::limits::{ACTIVE_REPORT_MS, IDLE_REPORT_MS};
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{OrderProgress, Problem};
use quorate_state::ClusterRecord;
use quorate_system::instruments::INSTRUMENTS;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio::time::error::Elapsed;

/// The capacity of a loop's inbox. Every node of the largest cluster may answer at once, and a full inbox blocks the events of other
/// clusters. Memory is allocated only for queued events.
const INBOX_CAPACITY: usize = 16_384;
/// Reports within this interval share one round. A round reads every node, and each reports twice a second during an operation, so a round
/// per report would saturate a core at a thousand nodes.
const REPORT_BATCH_INTERVAL: Duration = Duration::from_millis(50);
/// The pause between rounds, as a multiple of a round's duration. Rounds take at most 20% of the time while results arrive, since each may
/// unblock a step, and 10% while only reports arrive.
const PAUSE_FOR_RESULTS: u32 = 4;
const PAUSE_FOR_REPORTS: u32 = 9;
/// A silent agent produces no event, so the loop polls at this interval if a dead node policy is set.
const DEAD_NODE_POLL_MS: u32 = 1_000;
/// The delay before a loop restarts after a panic, because the cause may persist.
const RESTART_DELAY: Duration = Duration::from_secs(10);

/// The earliest time of the next round. The pause grows with the cluster: it is negligible for a small one, and limits the processor time
/// of a large one.
struct NextRound {
    results: Instant,
    reports: Instant,
}

struct ClusterLoop {
    reconciler: Reconciler,
    coordinators: Option<CoordinatorSteps>,
    /// The results that have arrived and are not recorded yet.
    results: Vec<ReceivedResult>,
    /// The prerequisites that have arrived, for orders that are not sent yet.
    fetched: Vec<Fetched>,
}

/// Starts the cluster's loop, or wakes it if it is already running.
pub fn start(shared: &Arc<Shared>, cluster: &str) {
    let (inbox, events) = mpsc::channel(INBOX_CAPACITY);
    if !shared.register(cluster, inbox.clone()) {
        return shared.wake(cluster);
    }
    let cluster_loop = ClusterLoop {
        reconciler: Reconciler::new(shared, cluster, inbox),
        coordinators: None,
        results: Vec::new(),
        fetched: Vec::new(),
    };
    let run = Box::pin(cluster_loop.run(events));
    let task = restart_on_panic(Arc::clone(shared), cluster.to_owned(), run);
    shared.spawn(task);
}

/// After a panic, a new loop resumes from the stored state.
async fn restart_on_panic(
    shared: Arc<Shared>,
    cluster: String,
    run: impl Future<Output = ()> + Send,
) {
    if !panics::completes(run).await {
        tracing::error!(%cluster, "the cluster's reconcile loop panicked and will restart; please report this bug");
        tokio::time::sleep(RESTART_DELAY).await;
        start(&shared, &cluster);
    }
}

impl ClusterLoop {
    /// Short-lived futures are boxed to keep the task small, because there may be a thousand idle loops.
    async fn run(mut self, mut events: mpsc::Receiver<LoopEvent>) {
        loop {
            let started = Instant::now();
            if let Err(problem) = Box::pin(self.reconciler.reconcile()).await {
                tracing::error!(cluster = %self.reconciler.cx.cluster, "round failed: {problem}");
            }
            INSTRUMENTS.round(started.elapsed());
            let cx = &mut self.reconciler.cx;
            cx.shared.status_events.notify_changed(&cx.cluster);
            match cx.shared.machines_of(&cx.cluster) {
                Some(machines) => {
                    let steps = self.coordinators.get_or_insert_default();
                    if let Err(problem) = Box::pin(steps.round(&cx.shared, machines)).await {
                        tracing::warn!(%problem, "cannot advance the operation on the coordinators");
                    }
                }
                None => self.coordinators = None,
            }
            if cx.shared.retire(&cx.cluster) {
                return;
            }
            let now = Instant::now();
            let next_round = NextRound {
                results: now + self.reconciler.busy * PAUSE_FOR_RESULTS,
                reports: now
                    + (self.reconciler.busy * PAUSE_FOR_REPORTS).max(REPORT_BATCH_INTERVAL),
            };
            match self.wait(&mut events, now).await {
                Ok(None) => return,
                Ok(Some(event)) => self.gather(event, &mut events, &next_round).await,
                Err(_) => {}
            }
            while let Ok(event) = events.try_recv() {
                self.handle_event(event).await;
            }
            self.write_results().await;
        }
    }

    /// Waits for the next event, or until a round is due without one.
    async fn wait(
        &mut self,
        events: &mut mpsc::Receiver<LoopEvent>,
        from: Instant,
    ) -> Result<Option<LoopEvent>, Elapsed> {
        if let Some(pause) = self.coordinators.as_ref().map(CoordinatorSteps::pause) {
            return tokio::time::timeout_at(from + pause, events.recv()).await;
        }
        let durable = self.reconciler.cx.read_records().ok().flatten();
        let at_work = durable.is_some_and(|it| it.is_busy());
        let pause = if at_work {
            ACTIVE_REPORT_MS
        } else if self.reconciler.cx.pacer.handles_dead_nodes {
            DEAD_NODE_POLL_MS
        } else {
            IDLE_REPORT_MS
        };
        let pause = Duration::from_millis(pause.into());
        let latest = from + Duration::from_millis(IDLE_REPORT_MS.into());
        let never_skip = at_work || self.reconciler.cx.pacer.has_suspects;
        let mut until = from + pause;
        loop {
            let received = tokio::time::timeout_at(until, events.recv()).await;
            if received.is_ok() || never_skip || until >= latest || !self.all_agents_responsive() {
                return received;
            }
            until += pause;
        }
    }

    /// Lets the loop skip a round that would find no silent agent and cost ten times as much as this check.
    fn all_agents_responsive(&mut self) -> bool {
        let Ok(Some(durable)) = self.reconciler.cx.read_records() else {
            return false;
        };
        let silent_ms = |agent: &AgentState| durable.now.since(Time(agent.last_seen_ms));
        let agents = self.reconciler.cx.shared.agents_of(&durable.record);
        let mut agents = agents.values();
        agents.all(|agent| agent.connected && silent_ms(agent) < dead::SUSPECT_MS)
    }

    /// Batches the reports of many nodes into one round. A result shortens the wait.
    async fn gather(
        &mut self,
        first: LoopEvent,
        events: &mut mpsc::Receiver<LoopEvent>,
        next_round: &NextRound,
    ) {
        let mut until = next_round.reports;
        let mut next = Some(first);
        while let Some(event) = next {
            if matches!(event, LoopEvent::Done(..) | LoopEvent::Fetched(..)) {
                until = next_round.results;
            }
            self.handle_event(event).await;
            if Instant::now() >= until {
                return;
            }
            next = tokio::time::timeout_at(until, events.recv())
                .await
                .unwrap_or_default();
        }
    }

    async fn write_results(&mut self) {
        let cx = &mut self.reconciler.cx;
        let received = std::mem::take(&mut self.results);
        let recorded = results::record_all(cx, received, |it, order| {
            operations::of(it).after_step(order)
        });
        if let Err(problem) = Box::pin(recorded).await {
            tracing::error!(cluster = %cx.cluster, "failed to record order results: {problem}");
        }
        let prefetched = std::mem::take(&mut self.fetched);
        if let Err(problem) = Box::pin(prerequisites::send_orders(cx, prefetched)).await {
            tracing::error!(cluster = %cx.cluster, "failed to start joins: {problem}");
        }
    }

    /// Queues results for a batched write, and flushes them before any event that depends on them.
    async fn handle_event(&mut self, event: LoopEvent) {
        if self.results.len() >= RESULT_BATCH || matches!(event, LoopEvent::Connected(..)) {
            self.write_results().await;
        }
        let cx = &mut self.reconciler.cx;
        match event {
            LoopEvent::Wake => {}
            LoopEvent::Connected(node, _share) => {
                cx.pacer.paced.remove(&node);
                cx.observer.session_started(&node);
                cx.undelivered.insert(node);
            }
            LoopEvent::Progress(node, progress) => {
                if let Err(problem) = Box::pin(order_progressed(cx, &node, progress)).await {
                    tracing::error!(cluster = %cx.cluster, "failed to record order progress: {problem}");
                }
            }
            LoopEvent::Done(node, done, at_ms, share) => self.results.push(ReceivedResult {
                node,
                done: *done,
                at_ms,
                _share: share,
            }),
            LoopEvent::Fetched(steps) => self.fetched.extend(steps),
        }
    }
}

/// Passes the progress of an order to the active operation, and then to the operation's watchers.
async fn order_progressed(
    cx: &mut LoopState,
    node: &str,
    progress: OrderProgress,
) -> Result<(), Problem> {
    let Some(view) = cx.read_records()? else {
        return Ok(());
    };
    let order = view.pending.get(&progress.id);
    // The next round publishes it.
    if let Some(activity) = progress.activity {
        if let Some(order) = order.filter(|it| it.on == node) {
            // A control plane runs the drain of another node.
            let is_drain = order.step == quorate_planner::model::StepKind::Drain;
            let node = if is_drain { &order.subject } else { &order.on };
            let activities = &mut cx.reporter.activities;
            activities.record(node, progress.id, activity, view.now);
        }
        return Ok(());
    }
    let active = &view.record.active;
    let active =
        order.and_then(|order| active.updated(|it| operations::of(it).after_progress(order)));
    let mut written = Ok(());
    if let Some(active) = active {
        let record = ClusterRecord {
            active,
            ..ClusterRecord::clone(&view.record)
        };
        written = cx.commit(view.update(&record)).await;
    }
    if let Some(operation) = &view.operation {
        let events = &cx.shared.operation_events;
        // A review has shown the findings of the preflight checks.
        if order.is_some_and(|order| order.step != StepKind::Preflight)
            && let Some(warning) = progress.line.strip_prefix(WARNING)
        {
            events.remember_warning(&operation.id, warning);
        }
        events.line(&operation.id, node, progress.line);
    }
    written
}
