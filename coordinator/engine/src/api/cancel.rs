//! `quorate operation cancel`. The request is stored in the operation's record. The cluster's loop then starts no
//! further step, interrupts the orders that wait, completes a membership change in progress, and ends the operation.

#[cfg(test)]
mod tests;

use super::Engine;
use crate::execute::interrupt;
use crate::operations::{self, CancelRefusal};
use crate::reconcile::failure::MAX_NAMED;
use crate::shared::Shared;
use quorate_planner::model::ChangeKind;
use quorate_proto::v1::{CancelOperationRequest, CancelOperationResponse, Code, Problem};
use quorate_state::disclosure;
use quorate_state::{
    ClusterRecord, OperationRecord, retry_on_conflict, store_error, unknown_operation,
};
use quorate_store::{Key, Transaction};

impl Engine {
    /// Returns immediately. The caller can watch the operation to see it end.
    pub async fn cancel_operation(
        &self,
        caller: &str,
        request: CancelOperationRequest,
    ) -> Result<CancelOperationResponse, Problem> {
        let shared = &self.shared;
        let id = &request.id;
        if let Some(operation) = operations::coordinators::cancel(shared, caller, id).await? {
            return Ok(CancelOperationResponse {
                finishing: Vec::new(),
                operation: Some(operation.info()),
            });
        }
        let operation = retry_on_conflict(|| store_request(shared, caller, id)).await?;
        Ok(CancelOperationResponse {
            finishing: finishing(shared, &operation)?,
            operation: Some(operation.info()),
        })
    }
}

/// The work that the operation still waits for because it cannot be interrupted.
fn finishing(shared: &Shared, operation: &OperationRecord) -> Result<Vec<String>, Problem> {
    if operation.finished_ms != 0 {
        return Ok(Vec::new());
    }
    let mut lines = Vec::new();
    let change = shared
        .membership_lock(&operation.cluster)?
        .map(|it| it.change);
    if let Some(change) = change.filter(|it| it.kind != ChangeKind::Bootstrap) {
        let node = change.node;
        lines.push(format!(
            "{node}: its etcd membership change, as far as it can proceed"
        ));
    }
    for pending in shared.pending_orders(&operation.cluster)? {
        let is_awaited =
            shared.connected(&pending.on).is_some() && !pending.step.properties().background;
        if is_awaited && !interrupt::is_cancellable(&pending) {
            let step = pending.step.properties().description;
            let limit = pending.order.timeout_seconds;
            lines.push(format!(
                "{}: {step} (time limit {limit} s)",
                pending.subject
            ));
        }
    }
    let more = lines.len().saturating_sub(MAX_NAMED);
    lines.truncate(MAX_NAMED);
    lines.extend((more > 0).then(|| format!("and {more} more steps")));
    Ok(lines)
}

async fn store_request(
    shared: &Shared,
    caller: &str,
    id: &str,
) -> Result<OperationRecord, Problem> {
    let key = Key::operation(id);
    let entry = shared.store.entry::<OperationRecord>(&key);
    let entry = entry
        .map_err(store_error)?
        .ok_or_else(|| unknown_operation(id))?;
    let operation = disclosure::public(&shared.store, entry.value);
    if operation.finished_ms != 0 || operation.cancelled_by.is_some() {
        return Ok(operation);
    }
    let cluster = shared.cluster_entry(&operation.cluster)?;
    let record = &cluster.value;
    if let Some(refusal) = refusal(record) {
        return Err(refusal);
    }
    let operation = OperationRecord {
        cancelled_by: Some(caller.to_owned()),
        ..operation
    };
    let detail = format!("{id}: {} of {}", operation.kind, operation.place());
    // Rewrite the cluster's record unchanged to bump its revision: the loop's writes to an operation are conditional on it.
    let transaction = Transaction::new()
        .replace(key, entry.revision, &operation)
        .replace(Key::cluster(&record.name), cluster.revision, record)
        .audit(caller, "operation-cancel", detail);
    shared.commit(transaction).await?;
    let line = format!("cancelled by {caller}: waits and retries stop, and no further step starts");
    shared.operation_events.line(id, "", line);
    shared.wake(&record.name);
    Ok(operation)
}

pub fn refusal(record: &ClusterRecord) -> Option<Problem> {
    let CancelRefusal { cause, next } =
        operations::current(record)?.cancel_refusal(&record.name)?;
    let problem = Problem::new(Code::RefusedCancel, "this operation cannot be cancelled");
    Some(problem.at(&record.name).because(cause).next(next))
}
