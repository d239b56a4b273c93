//! Begins, cancels and ends the operations on the coordinators. One runs at a time, beside those of their etcd, which it may wait for.

use super::admission;
use crate::events::operation::Nodes;
use crate::execute::completion;
use crate::observe::old_agents;
use crate::shared::Shared;
use quorate_planner::coordinators::{self, CoordinatorFacts, Request};
use quorate_proto::coordinators::CLUSTER;
use quorate_proto::v1::{Code, Problem};
use quorate_state::{OperationKind, OperationRecord, OperationState, history};
use quorate_store::{Key, Transaction};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The last operation, whose own record says whether it still runs.
#[derive(Serialize, Deserialize)]
struct Latest {
    id: String,
    request: Request,
}

fn key() -> Key {
    Key::meta("coordinators-operation")
}

/// A request that only a newer release can read is left to that.
fn running(shared: &Shared) -> Result<Option<(OperationRecord, Request)>, Problem> {
    let Ok(Some(latest)) = shared.store.read::<Latest>(&key()) else {
        return Ok(None);
    };
    let operation = shared
        .operation(&latest.id)?
        .filter(|operation| operation.finished_ms == 0);
    Ok(operation.zip(Some(latest.request)))
}

/// Returns the running operation, and adds it to the facts.
pub fn observe(
    shared: &Shared,
    facts: &mut CoordinatorFacts,
) -> Result<Option<OperationRecord>, Problem> {
    let (operation, request) = running(shared)?.unzip();
    facts.request = request;
    facts.is_cancelled = operation
        .as_ref()
        .is_some_and(|operation| operation.cancelled_by.is_some());
    Ok(operation)
}

/// Commits the transaction with a new operation, or with the running one if that serves the request. The caller holds the turn.
pub async fn begin(
    shared: &Shared,
    caller: &str,
    kind: OperationKind,
    request: Request,
    transaction: Transaction,
) -> Result<String, Problem> {
    let transaction = history::prune_operations(&shared.store, transaction)?;
    let is_change = request == Request::Change;
    let action = kind.to_string();
    let audited = |id: &str| transaction.audit(caller, &action, format!("operation {id}"));
    match running(shared)? {
        None => {}
        // Undoing an addition may need the removal of a lost member.
        Some((operation, earlier))
            if is_change && earlier == request && operation.cancelled_by.is_some() =>
        {
            end(shared, operation, None, Nodes::new()).await?
        }
        // Every operation carries out a change of the members first.
        Some((operation, earlier))
            if is_change || (earlier == request && operation.cancelled_by.is_none()) =>
        {
            shared.commit(audited(&operation.id)).await?;
            return Ok(operation.id);
        }
        Some((OperationRecord { id, kind, .. }, _)) => {
            return Err(Problem::new(
                Code::RefusedCoordinators,
                format!("the operation {kind} is in progress"),
            )
            .next(format!(
                "wait for it with quorate operation watch {id}, then retry"
            )));
        }
    }
    let operation = admission::new(shared, caller, kind, CLUSTER);
    let id = operation.id.clone();
    let mut transaction = audited(&id);
    // A person who asks for an upgrade goes on without the agents that have not come back from the last one.
    if request.release().is_some() {
        transaction = transaction.delete(old_agents::begun_key());
    }
    let transaction = transaction
        .put(Key::operation(&id), &operation)
        .put(key(), &Latest { id, request });
    shared.commit(transaction).await?;
    Ok(operation.id)
}

/// The caller holds the turn.
pub async fn end(
    shared: &Shared,
    mut operation: OperationRecord,
    failure: Option<Problem>,
    nodes: Nodes,
) -> Result<(), Problem> {
    let (state, problem) = match (failure, &operation.cancelled_by) {
        (Some(problem), _) => (OperationState::Failed, Some(problem)),
        (None, Some(who)) => {
            let problem = Problem::new(Code::OperationCancelled, format!("cancelled by {who}"));
            (
                OperationState::Cancelled,
                Some(problem.next("quorate coordinator list")),
            )
        }
        (None, None) => (OperationState::Done, None),
    };
    operation.problem = problem;
    let operation = operation.into_finished(state, shared.now_ms());
    shared
        .commit(completion::record_end(Transaction::new(), &operation))
        .await?;
    completion::publish_end(shared, &operation, Arc::new(nodes));
    Ok(())
}

/// `None` if this is not the running operation on the coordinators.
pub async fn cancel(
    shared: &Shared,
    caller: &str,
    id: &str,
) -> Result<Option<OperationRecord>, Problem> {
    let Some(machines) = shared.leader.machines() else {
        return Ok(None);
    };
    let _turn = shared.leader.turn.lock().await;
    let Some((mut operation, request)) =
        running(shared)?.filter(|(operation, _)| operation.id == id)
    else {
        return Ok(None);
    };
    if !caller.starts_with("admin/") && !matches!(request, Request::UpgradeAgents { .. }) {
        return Err(Problem::new(
            Code::DeniedRole,
            "only an admin can cancel an operation on the coordinators",
        )
        .next("repeat the command with an admin's context"));
    }
    if operation.cancelled_by.is_none() {
        let mut facts = machines.observe()?;
        observe(shared, &mut facts)?;
        if let Some(cause) = coordinators::cancel_refusal(&facts) {
            let problem = Problem::new(Code::RefusedCancel, "this operation cannot be cancelled");
            return Err(problem
                .because(cause)
                .next(format!("quorate operation watch {id}")));
        }
        operation.cancelled_by = Some(caller.to_owned());
        let audit = Transaction::new().audit(
            caller,
            "operation-cancel",
            format!("{id}: {}", operation.kind),
        );
        shared
            .commit(audit.put(Key::operation(id), &operation))
            .await?;
    }
    Ok(Some(operation))
}
