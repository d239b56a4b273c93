//! Checks that a cluster is free for a new operation, and stores the operation. The write fails if the cluster's record
//! has changed since it was read.

use super::operation::Operation;
use super::refusals::{self, busy};
use super::subject;
use crate::shared::Shared;
use quorate_planner::model::ChangeKind;
use quorate_proto::v1::{ApplyResponse, ArtifactRef, Problem};
use quorate_state::records::COORDINATOR;
use quorate_state::{
    ClusterRecord, MembershipLockRecord, OperationKind, OperationRecord, OperationState, history,
    store_error,
};
use quorate_store::{Entry, Key, Revision, StoreError, Transaction};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Makes the named cluster's loop read its record again.
pub type Notify = fn(&Arc<Shared>, &str);

/// What an operation needs to admit one request.
pub struct Admission<'a> {
    pub shared: &'a Arc<Shared>,
    /// The identity that the audit log records.
    pub caller: &'a str,
    /// Gives access to whichever operation is active, so that no operation has to import the others.
    pub current: fn(&ClusterRecord) -> Option<&dyn Operation>,
    pub notify: Notify,
    /// The artifacts that will be added between a plan and its apply.
    pub staged: &'a [ArtifactRef],
    /// The caller has seen this plan, so it need not say again what is slow to find out.
    pub is_reviewed: bool,
}

impl Admission<'_> {
    /// The error for a request that has to wait for the cluster's active operation.
    pub fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        (self.current)(record)?.conflict(record)
    }

    /// Returns the cluster's record if the cluster is bootstrapped and nothing is in progress in it.
    pub fn idle(&self, name: &str) -> Result<Entry<ClusterRecord>, Problem> {
        self.idle_except(name, "")
    }

    /// Like [`Self::idle`], but allows the join of `joiner`. A node that dies after its promotion holds the membership lock until it
    /// returns or is removed.
    pub fn idle_except(&self, name: &str, joiner: &str) -> Result<Entry<ClusterRecord>, Problem> {
        let entry = self.shared.cluster_entry(name)?;
        if let Some(problem) = self.conflict(&entry.value) {
            return Err(problem);
        }
        if let Some(operation) = &entry.value.operation {
            let next = format!(
                "wait for it with quorate operation watch {operation}, then retry; to cancel it: quorate operation cancel {operation}"
            );
            return Err(busy(&entry.value, "another operation is in progress").next(next));
        }
        let joins = |it: &MembershipLockRecord| {
            it.change.kind == ChangeKind::Join && it.change.node.0 == joiner
        };
        let lock = self.shared.membership_lock(name)?;
        if lock.is_some_and(|lock| !joins(&lock)) {
            let problem = busy(&entry.value, "an etcd membership change is in progress");
            return Err(problem.next(format!("retry when it has finished: quorate status {name}")));
        }
        if entry.value.bootstrap_node.is_none() {
            return Err(refusals::not_bootstrapped(name));
        }
        Ok(entry)
    }

    /// Like [`Self::begin`], for an existing cluster and with nothing else to write.
    pub async fn start(
        &self,
        kind: OperationKind,
        record: ClusterRecord,
        expected: Revision,
    ) -> Result<ApplyResponse, Problem> {
        let nothing = Transaction::new();
        self.begin(kind, record, Some(expected), nothing).await
    }

    /// Stores a new operation, which supersedes the cluster's previous one. `expected` is the record's store revision, or `None` for a new
    /// cluster.
    pub async fn begin(
        &self,
        kind: OperationKind,
        mut record: ClusterRecord,
        expected: Option<Revision>,
        transaction: Transaction,
    ) -> Result<ApplyResponse, Problem> {
        let is_upkeep = [OperationKind::CertificatesRenew, OperationKind::Repair].contains(&kind);
        if self.caller != COORDINATOR && !is_upkeep {
            refusals::ensure_ordinary(&record.name)?;
        }
        let shared = self.shared;
        let key = Key::cluster(&record.name);
        let operation = OperationRecord {
            subject: subject::of(shared, &kind, &record),
            ..new(shared, self.caller, kind, &record.name)
        };
        let mut transaction = match expected {
            None => transaction.absent(key.clone()),
            Some(revision) => transaction.unchanged(key.clone(), revision),
        };
        let previous = match record.operation.take() {
            Some(id) => shared.operation(&id)?,
            None => None,
        };
        let previous = previous.map(|it| {
            let state = match it.cancelled_by {
                Some(_) => OperationState::Cancelled,
                None => OperationState::Superseded,
            };
            it.into_finished(state, operation.started_ms)
        });
        if let Some(previous) = &previous {
            transaction = transaction.put(Key::operation(&previous.id), previous);
        }
        record.update.run.active &=
            [OperationKind::Apply, OperationKind::NodeUpdate].contains(&operation.kind);
        record.revision += 1;
        record.operation = Some(operation.id.clone());
        let detail = format!(
            "{}, revision {}: operation {}",
            operation.place(),
            record.revision,
            operation.id
        );
        let transaction = transaction
            .put(key, &record)
            .put(Key::operation(&operation.id), &operation)
            .audit(self.caller, &operation.kind.to_string(), detail);
        // Prune here too, because an operation can end by being superseded.
        let transaction = history::prune_operations(&shared.store, transaction)?;
        let written = shared.store.submit(transaction).await;
        let written = written.map_err(store_error)?;
        let (sender, receiver) = oneshot::channel();
        let committed = Box::pin(after_commit(
            Arc::clone(shared),
            written,
            record,
            previous,
            self.notify,
        ));
        // Use a separate task: the commit stands even if the caller disconnects, so the loop must still be notified.
        shared.spawn(async move { drop(sender.send(committed.await)) });
        receiver
            .await
            .unwrap_or_else(|_| Err(store_error(StoreError::Closed)))?;
        Ok(running(operation.id))
    }
}

/// The response that points to an operation that is already running.
pub fn running(operation: String) -> ApplyResponse {
    ApplyResponse {
        operation,
        nothing_to_do: false,
    }
}

pub fn nothing_to_do() -> ApplyResponse {
    ApplyResponse {
        operation: String::new(),
        nothing_to_do: true,
    }
}

async fn after_commit(
    shared: Arc<Shared>,
    written: impl Future<Output = Result<Revision, StoreError>>,
    record: ClusterRecord,
    previous: Option<OperationRecord>,
    notify: Notify,
) -> Result<(), Problem> {
    let revision = written.await.map_err(store_error)?;
    let record = shared.cache.insert(record, revision).record;
    if let Some(previous) = previous {
        shared.operation_events.end(&previous.id);
    }
    notify(&shared, &record.name);
    Ok(())
}

pub fn new(shared: &Shared, caller: &str, kind: OperationKind, cluster: &str) -> OperationRecord {
    OperationRecord {
        id: shared.new_id().to_string().to_ascii_lowercase(),
        cluster: cluster.to_owned(),
        kind,
        subject: String::new(),
        state: OperationState::Running,
        ordered_by: caller.to_owned(),
        started_ms: shared.now_ms(),
        finished_ms: 0,
        problem: None,
        problem_nodes: Vec::new(),
        failures: Vec::new(),
        rejected_calls: 0,
        membership_held_ms: 0,
        measured: None,
        cancelled_by: None,
        pending_settings: Vec::new(),
    }
}
