//! Handles orders that fail or never return a result.

use super::loop_state::LoopState;
use crate::observe::{StoredView, View};
use quorate_planner::membership::join::JOINER_SILENT_MS;
use quorate_planner::model::{LostWhen, NodeName, StepFailure, StepKind, Time};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, OrderResult, Problem};
use quorate_state::OrderRecord;
use quorate_state::disclosure::{self, has_application};
use quorate_state::history::{self, StepEntry, is_not_ready};
use quorate_store::{Key, Transaction};
use std::borrow::Cow;

/// An agent ends an order at its deadline. The order counts as lost if no result has arrived this long afterwards.
const LOST_AFTER_DEADLINE_MS: u64 = 60_000;
/// A node that is being updated blocks the others. This is longer than a busy agent's silence, and shorter than an order's timeout.
const LONG_SILENCE_MS: u64 = 30_000;
/// The pause before work between operations is tried again. The usual causes, such as a full disk, do not go away quickly.
const RETRY_AT_REST_MS: u64 = 300_000;

pub fn failed(cx: &mut LoopState, view: &StoredView, pending: &OrderRecord, result: &OrderResult) {
    let result = &*public(cx, pending, result);
    let problem = result
        .problem
        .clone()
        .unwrap_or_else(|| Problem::new(Code::OrderFailed, "the order failed"));
    if is_not_ready(pending.step, &problem) {
        return;
    }
    let step = pending.step.properties().description;
    cx.log(view, &pending.subject, &format!("{step}: {problem}"));
    for line in &result.log_tail {
        cx.log(view, &pending.subject, &format!("  | {line}"));
    }
    // An order of an earlier operation used settings that this operation may have corrected.
    let operation = view.operation.as_ref();
    let earlier = operation.is_some_and(|it| it.id != pending.order.operation);
    let cancelled = problem.code == Code::OrderCancelled;
    // The timeout of a temporary drain is the operator's limit, so it is not tried three times.
    let timed_out = matches!(&pending.order.action, Some(Action::DrainNode(it))
        if it.temporary && result.duration_ms / 1_000 >= it.within_seconds.into());
    let permanent =
        cancelled || timed_out || (problem.is_permanent() && pending.step.properties().fails_fast);
    // The pods of a worker that has died never end. The rollout goes on without it.
    let agent = cx.shared.agents.get(&pending.subject);
    let is_gone = view.record.update.run.active && !agent.is_some_and(|it| it.connected);
    if (earlier && permanent) || (timed_out && is_gone) {
        return;
    }
    let subject = NodeName(pending.subject.clone());
    let failure = cx.record_failure(pending.step, &subject, problem.to_string(), view.now);
    failure.permanent = permanent;
    keep_importing(failure, pending, view.now);
    if pending.step == StepKind::Probe {
        // The cluster file limits the attempts. Each node is counted separately.
        let probes = cx.failures.iter_mut().filter(|it| it.kind == pending.step);
        for failure in probes {
            failure.permanent |= failure.attempts >= view.record.spec.probes;
        }
    }
}

/// The result as every role may see it.
fn public<'a>(
    cx: &LoopState,
    pending: &OrderRecord,
    result: &'a OrderResult,
) -> Cow<'a, OrderResult> {
    let is_of_addons = matches!(pending.order.action, Some(Action::ApplyManifests(_)));
    if !is_of_addons || !has_application(&cx.shared.store, &cx.cluster) {
        return Cow::Borrowed(result);
    }
    Cow::Owned(OrderResult {
        problem: result.problem.clone().map(disclosure::withheld),
        log_tail: Vec::new(),
        ..result.clone()
    })
}

/// An import outside an operation is never given up, because that would also stop the node's other steps.
fn keep_importing(failure: &mut StepFailure, pending: &OrderRecord, now: Time) {
    if pending.step == StepKind::Install && pending.order.operation.is_empty() {
        (failure.attempts, failure.permanent) = (1, false);
        failure.retry_at = now.plus(RETRY_AT_REST_MS);
    }
}

/// An API server that could not be pointed to its external etcd is tried again after a pause, because no operation may follow.
pub fn retry_at_rest(cx: &mut LoopState, view: &StoredView) {
    let is_due = |it: &StepFailure| {
        it.kind == StepKind::SetEtcdServers && view.now.since(it.retry_at) >= RETRY_AT_REST_MS
    };
    if view.operation.is_none() {
        cx.failures.retain(|it| !is_due(it));
    }
}

/// Records an abandoned join as one failure, however many of its orders failed.
pub fn join_failed(cx: &mut LoopState, view: &View, node: &NodeName, reason: &str) -> StepEntry {
    let parts = [StepKind::StartMember, StepKind::PromoteMember];
    let is_part = |it: &StepFailure| &it.subject == node && parts.contains(&it.kind);
    let last = cx.failures.iter().rfind(|it| is_part(it));
    let error = last.map_or(reason, |it| &it.last_error).to_owned();
    let permanent = last.is_some_and(|it| it.permanent);
    cx.failures.retain(|it| !is_part(it));
    let problem = Problem::new(Code::JoinAbandoned, "the join was abandoned").because(&error);
    cx.record_failure(StepKind::AddMember, node, error, view.now)
        .permanent = permanent;
    let operation = view.operation.as_ref();
    StepEntry::failed(operation, StepKind::AddMember, &node.0, problem, view.now)
}

/// Deletes the orders that will return no result, because they are long overdue or a membership change cannot wait for their node.
pub async fn expire_lost_orders(cx: &mut LoopState, view: &mut View) -> Result<(), Problem> {
    let started_ms = cx.shared.started_ms;
    let pending = view.pending.values();
    let lost = Vec::from_iter(pending.filter(|it| is_lost(view, it, started_ms)).cloned());
    for pending in &lost {
        let delete = Transaction::new().delete(Key::order(&cx.cluster, &pending.order.id));
        let step = StepEntry::lost(pending, view.now);
        cx.commit(history::record(&cx.shared.store, delete, [step]))
            .await?;
        if view.record.spec.node(&pending.on).is_none() {
            continue;
        }
        let error = format!("{} did not report a result", pending.on);
        let step = pending.step.properties().description;
        cx.log(view, &pending.subject, &format!("{step}: {error}"));
        if pending.step != StepKind::PromoteMember {
            let subject = NodeName(pending.subject.clone());
            let failure = cx.record_failure(pending.step, &subject, error, view.now);
            keep_importing(failure, pending, view.now);
        }
    }
    if !lost.is_empty()
        && let Some(newer) = cx.observe()?
    {
        *view = newer;
    }
    Ok(())
}

/// An order's age counts from this coordinator's start at the earliest, because agents report results that no coordinator received.
fn is_lost(view: &View, pending: &OrderRecord, started_ms: u64) -> bool {
    let timeout_ms = u64::from(pending.order.timeout_seconds) * 1_000;
    let overdue = timeout_ms + LOST_AFTER_DEADLINE_MS;
    let age = view.now.0.saturating_sub(pending.sent_ms.max(started_ms));
    let node = view.facts.node(&NodeName(pending.on.clone()));
    // The node was taken out of the cluster file before the bootstrap.
    if view.record.spec.node(&pending.on).is_none() {
        return true;
    }
    let silent = node.is_silent(JOINER_SILENT_MS, view.now);
    match pending.step.properties().lost_when {
        LostWhen::Silent => silent || age > overdue,
        LostWhen::SilentPastTimeout => (silent && age > timeout_ms) || age > overdue,
        LostWhen::OverdueWhileConnected => node.connected && age > overdue,
        LostWhen::NodeGivenUp if node.connected => age > overdue,
        LostWhen::NodeGivenUp => {
            let recovery = view.record.active.recovery();
            recovery.is_some_and(|it| it.lost.iter().any(|gone| gone.0 == pending.on))
        }
        LostWhen::SilentForLong => node.is_silent(LONG_SILENCE_MS, view.now) || age > overdue,
    }
}
