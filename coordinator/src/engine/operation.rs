//! Takes a changed record as a new operation, on condition that nobody else changed it meanwhile.

use super::cluster;
use super::orphans;
use super::records::{ClusterRecord, OperationRecord, OperationState};
use super::shared::{Shared, stored};
use crate::store::{Key, Revision, StoreError, Transaction};
use quorate_proto::v1::{ApplyResponse, Problem};
use std::sync::Arc;
use tokio::sync::oneshot;

/// What is asked for, by whom.
pub struct Asked<'a> {
    pub caller: &'a str,
    pub kind: &'a str,
}

/// `known`: the record's revision in the store; none if it is new. An older operation of the cluster is superseded.
pub async fn begin(
    shared: &Arc<Shared>,
    asked: &Asked<'_>,
    mut record: ClusterRecord,
    known: Option<Revision>,
    transaction: Transaction,
) -> Result<ApplyResponse, Problem> {
    let key = Key::cluster(&record.name);
    let operation = new(shared, asked, &record);
    let mut transaction = match known {
        None => transaction.absent(key.clone()),
        Some(revision) => transaction.unchanged(key.clone(), revision),
    };
    let older = match record.operation.take() {
        Some(id) => shared.operation(&id)?,
        None => None,
    };
    let older = older.map(|it| {
        let state = match it.cancelled_by {
            Some(_) => OperationState::Cancelled,
            None => OperationState::Superseded,
        };
        it.ended(state, operation.started_ms)
    });
    if let Some(older) = &older {
        transaction = transaction.put(Key::operation(&older.id), older);
    }
    // That a member is to go is said for one operation only.
    if asked.kind != orphans::KIND {
        record.stray = None;
    }
    record.revision += 1;
    record.operation = Some(operation.id.clone());
    let detail = format!(
        "{} revision {}: operation {}",
        record.name, record.revision, operation.id
    );
    let transaction = transaction
        .put(key, &record)
        .put(Key::operation(&operation.id), &operation)
        .audit(asked.caller, asked.kind, detail);
    // Also here, as an operation may end by being superseded.
    let transaction = super::results::forget_old(&shared.store, transaction)?;
    let written = shared.store.submit(transaction).await.map_err(stored)?;
    let (told, taken) = oneshot::channel();
    let taking = take(Arc::clone(shared), written, record, older);
    // Not in the call's own task: a caller that leaves does not take the commit back, and somebody has to start the loop.
    shared.spawn(async move { drop(told.send(taking.await)) });
    taken
        .await
        .unwrap_or_else(|_| Err(stored(StoreError::Closed)))?;
    Ok(ApplyResponse {
        operation: operation.id,
        nothing_to_do: false,
    })
}

async fn take(
    shared: Arc<Shared>,
    written: impl Future<Output = Result<Revision, StoreError>>,
    record: ClusterRecord,
    older: Option<OperationRecord>,
) -> Result<(), Problem> {
    let revision = written.await.map_err(stored)?;
    let record = shared.wishes.know(record, revision).record;
    if let Some(older) = older {
        shared.watched.end(&older.id);
    }
    cluster::start(&shared, &record.name);
    Ok(())
}

fn new(shared: &Shared, asked: &Asked<'_>, record: &ClusterRecord) -> OperationRecord {
    OperationRecord {
        id: shared.new_id().to_string().to_ascii_lowercase(),
        cluster: record.name.clone(),
        kind: asked.kind.to_owned(),
        state: OperationState::Running,
        ordered_by: asked.caller.to_owned(),
        started_ms: shared.now_ms(),
        finished_ms: 0,
        problem: None,
        troubles: Vec::new(),
        rejected_calls: 0,
        membership_held_ms: 0,
        measured: None,
        cancelled_by: None,
        pending_settings: Vec::new(),
    }
}
