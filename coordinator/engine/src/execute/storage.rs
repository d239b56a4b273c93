//! Interprets the answers of a storage system that has a quorum of its own.

use super::loop_state::LoopState;
use super::orders::storage::{action, purpose_of};
use super::query;
use crate::observe::StoredView;
use crate::shared::Shared;
use quorate_planner::health;
use quorate_planner::model::{Facts, NodeName, StorageCheck, StoragePurpose, StorageVerdict};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, OrderRecord, desired};
use std::sync::Arc;

/// The Rook check runs three commands in the toolbox.
const MAX_COMMANDS: u32 = 3;

fn verdict(result: &OrderResult) -> StorageVerdict {
    let problem = result.problem.clone().unwrap_or_default();
    match result.status() {
        OrderStatus::Succeeded => StorageVerdict::Approved,
        OrderStatus::Failed if problem.code == Code::StorageUnhealthy => {
            StorageVerdict::Refused(problem.what)
        }
        OrderStatus::Failed
        | OrderStatus::Refused
        | OrderStatus::Interrupted
        | OrderStatus::Unspecified => StorageVerdict::Unanswered(problem.what),
    }
}

/// A refusal is not a step failure. The check is repeated for as long as the node is to be taken down.
pub fn record_answer(
    cx: &LoopState,
    view: &StoredView,
    pending: &OrderRecord,
    result: &OrderResult,
) {
    let Some(Action::CheckStorage(order)) = &pending.order.action else {
        return;
    };
    let mut answer = StorageCheck {
        purpose: purpose_of(order),
        node: NodeName(pending.subject.clone()),
        at: view.now,
        since: view.now,
        verdict: verdict(result),
    };
    let passed = |check: &StorageCheck| check.verdict == StorageVerdict::Approved;
    if let Some(last) = cx.shared.storage.get(&cx.cluster)
        && (&last.node, passed(&last)) == (&answer.node, passed(&answer))
    {
        answer.since = last.since;
    }
    let line = match &answer.verdict {
        StorageVerdict::Approved => "the storage check allows taking it down".to_owned(),
        StorageVerdict::Refused(why) => format!("the storage check refuses to take it down: {why}"),
        StorageVerdict::Unanswered(why) => format!("the storage check gave no answer: {why}"),
    };
    let before = cx.shared.storage.set(&cx.cluster, answer.clone());
    if before.map(|it| (it.node, it.verdict)) != Some((answer.node, answer.verdict)) {
        cx.log(view, &pending.subject, &line);
    }
}

/// Runs the storage check once, before a shutdown of the whole cluster.
pub async fn check_before_stop(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    facts: &Facts,
) -> Option<Problem> {
    let storage = record.spec.storage.as_ref()?;
    let desired = desired::desired_state(record);
    let refused = |what: String| {
        Problem::new(Code::RefusedStorage, what)
            .at(record.name.clone())
            .because("the cluster file requires a storage check first (storage.check)")
            .next("repair the storage system, or apply the cluster file without `storage`")
    };
    let Some(via) = health::api_control_plane(facts, &desired) else {
        let what = "no healthy control plane can run the storage check";
        return Some(refused(what.to_owned()));
    };
    let seconds = storage.seconds * MAX_COMMANDS;
    let check = Action::CheckStorage(action(storage, "", StoragePurpose::Stop));
    let answer = match query::run(shared, record, &via.0, seconds, check).await {
        Ok(result) => verdict(&result),
        Err(problem) => StorageVerdict::Unanswered(problem.what),
    };
    match answer {
        StorageVerdict::Approved => None,
        StorageVerdict::Refused(why) => {
            Some(refused(format!("the storage system is unhealthy: {why}")))
        }
        StorageVerdict::Unanswered(why) => {
            Some(refused(format!("the storage check gave no answer: {why}")))
        }
    }
}

/// The error of an operation that gives up on a drained node.
pub fn refused_after_drain(node: &NodeName, reason: &str) -> Problem {
    let what = format!(
        "the storage check has not passed since {node} was drained, so the node returns to service"
    );
    Problem::new(Code::OperationFailed, what)
                .at(&node.0)
                .because(reason)
                .next("repair the storage and run the command again; if the drain itself fails the check, add --without-storage-check")
}
