//! Interprets the answers of a storage system that has a quorum of its own.

use super::context::Context;
use super::orders::storage::action;
use super::query;
use crate::engine::observe::StoredView;
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, OrderRecord, desired};
use quorate_planner::health;
use quorate_planner::model::{Answer, Facts, NodeName, Verdict};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use std::sync::Arc;

/// The agent's code for a no.
const NO: &str = "storage-unhealthy";
/// Rook's toolbox is asked thrice.
const QUESTIONS: u32 = 3;

fn verdict(result: &OrderResult) -> Verdict {
    let problem = result.problem.clone().unwrap_or_default();
    match result.status() {
        OrderStatus::Succeeded => Verdict::Yes,
        OrderStatus::Failed if problem.code == NO => Verdict::No(problem.what),
        OrderStatus::Failed
        | OrderStatus::Refused
        | OrderStatus::Interrupted
        | OrderStatus::Unspecified => Verdict::Unanswered(problem.what),
    }
}

/// A no is no failure of the order: it is asked again for as long as the node is to go.
pub fn record_answer(cx: &Context, view: &StoredView, pending: &OrderRecord, result: &OrderResult) {
    let answer = Answer {
        node: NodeName(pending.subject.clone()),
        at: view.now,
        verdict: verdict(result),
    };
    let line = match &answer.verdict {
        Verdict::Yes => "storage can do without it".to_owned(),
        Verdict::No(why) => format!("storage cannot do without it: {why}"),
        Verdict::Unanswered(why) => format!("storage does not answer: {why}"),
    };
    let before = cx.shared.storage.set(&cx.cluster, answer.clone());
    if before.map(|it| (it.node, it.verdict)) != Some((answer.node, answer.verdict)) {
        cx.log(view, &pending.subject, &line);
    }
}

/// Before all nodes stop: once, and waited for.
pub async fn check_before_stop(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    facts: &Facts,
) -> Option<Problem> {
    let storage = record.spec.storage.as_ref()?;
    let intent = desired::intent(record);
    let refused = |what: String| {
        Problem::new("refused-storage", what)
            .at(record.name.clone())
            .because("the cluster file asks storage first (storage)")
            .next("heal it, or apply the file without `storage`")
    };
    let Some(via) = health::api_member(facts, &intent) else {
        let what = "nobody serves through whom storage could be asked";
        return Some(refused(what.to_owned()));
    };
    let seconds = storage.seconds * QUESTIONS;
    let check = Action::CheckStorage(action(storage, ""));
    let said = match query::run(shared, record, &via.0, seconds, check).await {
        Ok(result) => verdict(&result),
        Err(problem) => Verdict::Unanswered(problem.what),
    };
    match said {
        Verdict::Yes => None,
        Verdict::No(why) => Some(refused(format!("storage is not well: {why}"))),
        Verdict::Unanswered(why) => Some(refused(format!("storage does not answer: {why}"))),
    }
}
