//! The mutable state of one cluster's loop, which this layer, the operations and the controllers share.

use super::pacer::Pacer;
use crate::events::progress::ProgressReporter;
use crate::observe::observer::Observer;
use crate::observe::{StoredView, View};
use crate::shared::Shared;
use crate::shared::inbox::LoopEvent;
use quorate_planner::model::{MAX_ATTEMPTS, NodeName, RunningStep, StepFailure, StepKind, Time};
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;
use quorate_store::Transaction;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};

/// The backoff after each failed attempt. Most transient errors clear within seconds.
const BACKOFF_MS: [u64; MAX_ATTEMPTS as usize] = [2_000, 10_000, 10_000];
/// The limit on concurrent queries to members. Their agents accept a few dozen orders, and have other work.
pub const MAX_CONCURRENT_QUERIES: u32 = 16;

pub struct LoopState {
    pub shared: Arc<Shared>,
    pub cluster: String,
    pub inbox: mpsc::Sender<LoopEvent>,
    pub observer: Observer,
    pub pacer: Pacer,
    pub reporter: ProgressReporter,
    /// The ID of the operation to which `failures` belong.
    pub operation: String,
    pub failures: Vec<StepFailure>,
    /// The steps whose prerequisites are being fetched.
    pub fetching: Vec<RunningStep>,
    /// Limits how many prerequisites are fetched at once.
    pub fetch_permits: Arc<Semaphore>,
    /// The nodes that may lack a stored order, because they have reconnected or their queue was full.
    pub undelivered: BTreeSet<String>,
}

impl LoopState {
    pub fn new(shared: &Arc<Shared>, cluster: &str, inbox: mpsc::Sender<LoopEvent>) -> Self {
        LoopState {
            shared: Arc::clone(shared),
            cluster: cluster.to_owned(),
            inbox,
            observer: Observer::new(cluster),
            pacer: Pacer::default(),
            reporter: ProgressReporter::default(),
            operation: String::new(),
            failures: Vec::new(),
            fetching: Vec::new(),
            fetch_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_QUERIES as usize)),
            undelivered: BTreeSet::new(),
        }
    }

    /// Reads the cluster's records. Returns `None` if the cluster does not exist.
    pub fn read_records(&mut self) -> Result<Option<StoredView>, Problem> {
        let Some(durable) = self.observer.read(&self.shared)? else {
            return Ok(None);
        };
        // A new operation retries everything. One that a restart interrupted continues with its stored failures.
        if let Some(operation) = &durable.operation
            && operation.id != self.operation
        {
            self.operation.clone_from(&operation.id);
            self.observer.past.restarted_proxies.clear();
            self.failures = resumed(&operation.failures, durable.now);
        }
        if durable.cancelled_by().is_some() {
            for failure in &mut self.failures {
                failure.permanent |= failure.kind.properties().starts_control_plane;
            }
        }
        Ok(Some(durable))
    }

    /// Reads the cluster's records and observes its nodes.
    pub fn observe(&mut self) -> Result<Option<View>, Problem> {
        let Some(durable) = self.read_records()? else {
            return Ok(None);
        };
        let shared = &self.shared;
        let observer = &mut self.observer;
        let view = observer.observe(shared, durable, &self.failures, &self.fetching)?;
        Ok(Some(view))
    }

    pub async fn commit(&self, transaction: Transaction) -> Result<(), Problem> {
        self.shared.commit(transaction).await.map(drop)
    }

    /// Replaces the cluster's record, and writes `event` to the audit log.
    pub async fn write(
        &self,
        view: &StoredView,
        record: &ClusterRecord,
        event: &str,
    ) -> Result<(), Problem> {
        let update = view.update(record);
        let place = view.operation.as_ref().map(|operation| operation.place());
        let detail = place.unwrap_or_else(|| record.name.clone());
        self.commit(update.audit(view.ordered_by(), event, detail))
            .await
    }

    /// Writes a line about `node` to the log, and sends it to the operation's watchers.
    pub fn log(&self, view: &StoredView, node: &str, line: &str) {
        tracing::info!(cluster = %self.cluster, %node, "{line}");
        if let Some(operation) = &view.operation {
            self.shared
                .operation_events
                .line(&operation.id, node, line.to_owned());
        }
    }

    /// Counts a failed attempt of a step, and schedules the retry.
    pub fn record_failure(
        &mut self,
        kind: StepKind,
        subject: &NodeName,
        error: String,
        now: Time,
    ) -> &mut StepFailure {
        let same = |it: &StepFailure| it.kind == kind && &it.subject == subject;
        let attempts = match self.failures.iter().position(same) {
            Some(at) => self.failures.remove(at).attempts + 1,
            None => 1,
        };
        let backoff = BACKOFF_MS[(attempts as usize - 1).min(BACKOFF_MS.len() - 1)];
        self.failures.push(StepFailure {
            subject: subject.clone(),
            kind,
            attempts,
            last_error: error,
            retry_at: now.plus(backoff),
            permanent: false,
        });
        let last = self.failures.len() - 1;
        &mut self.failures[last]
    }
}

/// Caps the retry times of stored failures at the longest backoff, because the clock may have been set back across a restart.
fn resumed(failures: &[StepFailure], now: Time) -> Vec<StepFailure> {
    let latest = now.plus(BACKOFF_MS.into_iter().max().unwrap_or_default());
    let known = failures.iter().cloned();
    let known = known.map(|it| StepFailure {
        retry_at: it.retry_at.min(latest),
        ..it
    });
    known.collect()
}
