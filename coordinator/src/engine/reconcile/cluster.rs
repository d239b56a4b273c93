//! The task that runs one cluster's loop: it collects events, and decides when the next round runs.

use super::panics;
use super::round::Reconciler;
use crate::engine::agents::AgentState;
use crate::engine::execute::results::{self, RESULTS_TOGETHER, ReceivedResult};
use crate::engine::execute::{Context, prerequisites};
use crate::engine::operations;
use crate::engine::shared::Shared;
use crate::engine::shared::inbox::{Fetched, LoopEvent};
use crate::engine::state::ClusterRecord;
use crate::meters::METERS;
use quorate_planner::controllers::dead;
use quorate_planner::model::Time;
use quorate_proto::limits::{REPORT_AT_REST_MS, REPORT_AT_WORK_MS};
use quorate_proto::v1::{OrderProgress, Problem};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio::time::error::Elapsed;

/// Events that wait for one loop: every node of the largest cluster may answer at once, and whoever finds no room holds up what comes
/// for other clusters. Room is made only for what is there.
const INBOX: usize = 16_384;
/// A round looks at all nodes, and each of them reports twice a second at work: with a thousand, a round a report would be all that
/// a processor does. Nobody sees a twentieth of a second.
const REPORTS_TOGETHER: Duration = Duration::from_millis(50);
/// Times that a round looked and decided for, between it and the next: rounds are a fifth of the time at most while results come, as each
/// may make the next step possible, and a tenth while there are only reports.
const PAUSE_FOR_RESULTS: u32 = 4;
const PAUSE_FOR_REPORTS: u32 = 9;
/// Silence makes no event: with a policy for dead nodes it is looked for.
const LOOK_CLOSELY_MS: u32 = 1_000;
/// Before a loop that panicked begins anew: what brought it to that may still be there.
const AFTER_PANIC: Duration = Duration::from_secs(10);

/// When the next round may come. Rounds take as long as a cluster is large: of a small one nobody notices the pause, and a large one does
/// not live for its rounds.
struct NextRound {
    results: Instant,
    reports: Instant,
}

struct ClusterLoop {
    reconciler: Reconciler,
    /// The results that have arrived and are not recorded yet.
    results: Vec<ReceivedResult>,
    /// The prerequisites that have arrived, for orders that are not sent yet.
    fetched: Vec<Fetched>,
}

/// Starts the loop of a cluster unless it runs.
pub fn start(shared: &Arc<Shared>, cluster: &str) {
    let (inbox, events) = mpsc::channel(INBOX);
    if !shared.register(cluster, inbox.clone()) {
        return shared.wake(cluster);
    }
    let cluster_loop = ClusterLoop {
        reconciler: Reconciler::new(shared, cluster, inbox),
        results: Vec::new(),
        fetched: Vec::new(),
    };
    let run = Box::pin(cluster_loop.run(events));
    shared.spawn(restart_on_panic(
        Arc::clone(shared),
        cluster.to_owned(),
        run,
    ));
}

/// After a panic another loop goes on from what is on disk.
async fn restart_on_panic(
    shared: Arc<Shared>,
    cluster: String,
    run: impl Future<Output = ()> + Send,
) {
    if !panics::ends(run).await {
        tracing::error!(%cluster, "the cluster's loop panicked, and begins anew: please report it");
        tokio::time::sleep(AFTER_PANIC).await;
        start(&shared, &cluster);
    }
}

impl ClusterLoop {
    /// What is needed for a moment only is boxed: there may be a thousand of these tasks, at rest.
    async fn run(mut self, mut events: mpsc::Receiver<LoopEvent>) {
        loop {
            let begun = Instant::now();
            if let Err(problem) = Box::pin(self.reconciler.reconcile()).await {
                tracing::error!(cluster = %self.reconciler.cx.cluster, "round failed: {problem}");
            }
            METERS.round(begun.elapsed());
            let cx = &self.reconciler.cx;
            cx.shared.status_events.moved(&cx.cluster);
            if cx.shared.retire(&cx.cluster) {
                return;
            }
            let now = Instant::now();
            let rest = NextRound {
                results: now + self.reconciler.busy * PAUSE_FOR_RESULTS,
                reports: now + (self.reconciler.busy * PAUSE_FOR_REPORTS).max(REPORTS_TOGETHER),
            };
            match self.wait(&mut events, now).await {
                Ok(None) => return,
                Ok(Some(event)) => self.gather(event, &mut events, &rest).await,
                Err(_) => {}
            }
            while let Ok(event) = events.try_recv() {
                self.take(event).await;
            }
            self.write_results().await;
        }
    }

    /// For an event that is to be looked at, or until it is time to look without one.
    async fn wait(
        &mut self,
        events: &mut mpsc::Receiver<LoopEvent>,
        from: Instant,
    ) -> Result<Option<LoopEvent>, Elapsed> {
        let at_work = self.at_work();
        let pause = if at_work {
            REPORT_AT_WORK_MS
        } else if self.reconciler.cx.pacer.handles_dead_nodes {
            LOOK_CLOSELY_MS
        } else {
            REPORT_AT_REST_MS
        };
        let pause = Duration::from_millis(pause.into());
        let latest = from + Duration::from_millis(REPORT_AT_REST_MS.into());
        let heeds_all = at_work || self.reconciler.cx.pacer.has_suspects;
        let mut until = from + pause;
        loop {
            let came = tokio::time::timeout_at(until, events.recv()).await;
            if came.is_ok() || heeds_all || until >= latest || !self.all_agents_responsive() {
                return came;
            }
            until += pause;
        }
    }

    /// A round costs ten times as much, and would find nobody who has fallen silent.
    fn all_agents_responsive(&mut self) -> bool {
        let Ok(Some(durable)) = self.reconciler.cx.read_records() else {
            return false;
        };
        let silent_ms = |agent: &AgentState| durable.now.since(Time(agent.heard_ms));
        let agents = self.reconciler.cx.shared.agents_of(&durable.record);
        let mut agents = agents.values();
        agents.all(|agent| agent.connected && silent_ms(agent) < dead::SUSPECT_MS)
    }

    /// Reports of many nodes are looked at together; a result ends the waiting earlier.
    async fn gather(
        &mut self,
        first: LoopEvent,
        events: &mut mpsc::Receiver<LoopEvent>,
        rest: &NextRound,
    ) {
        let mut until = rest.reports;
        let mut next = Some(first);
        while let Some(event) = next {
            if !event.may_wait() {
                until = rest.results;
            }
            self.take(event).await;
            if Instant::now() >= until {
                return;
            }
            next = tokio::time::timeout_at(until, events.recv())
                .await
                .unwrap_or_default();
        }
    }

    fn at_work(&mut self) -> bool {
        let durable = self.reconciler.cx.read_records().ok().flatten();
        durable.is_some_and(|it| it.at_work())
    }

    async fn write_results(&mut self) {
        let cx = &mut self.reconciler.cx;
        let came = std::mem::take(&mut self.results);
        let recorded =
            results::record_all(cx, came, |it, order| operations::of(it).after_step(order));
        if let Err(problem) = Box::pin(recorded).await {
            tracing::error!(cluster = %cx.cluster, "results were not written: {problem}");
        }
        let given = std::mem::take(&mut self.fetched);
        if let Err(problem) = Box::pin(prerequisites::send_orders(cx, given)).await {
            tracing::error!(cluster = %cx.cluster, "joins did not begin: {problem}");
        }
    }

    /// Results are collected; whatever looks at what they change comes after them.
    async fn take(&mut self, event: LoopEvent) {
        if self.results.len() >= RESULTS_TOGETHER || event.needs_recorded_results() {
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
                    tracing::error!(cluster = %cx.cluster, "event failed: {problem}");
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
    cx: &mut Context,
    node: &str,
    progress: OrderProgress,
) -> Result<(), Problem> {
    let Some(view) = cx.read_records()? else {
        return Ok(());
    };
    let order = view.pending.get(&progress.id);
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
        cx.shared
            .operation_events
            .line(&operation.id, node, progress.line);
    }
    written
}
