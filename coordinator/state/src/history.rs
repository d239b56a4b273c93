//! Stores the steps of each operation for `quorate operation show`. A step is written in the same transaction as its
//! result, and is deleted with its operation. Only the loop of the operation's cluster writes steps.

#[cfg(test)]
mod tests;

use super::errors::store_error;
use super::records::{OperationRecord, OrderRecord};
use quorate_planner::model::{StepKind, Time};
use quorate_proto::mask::GAP;
use quorate_proto::v1::{
    Code, OperationStep, OrderResult, OrderStatus, Problem, Severity, ShowOperationResponse,
    StepOutcome,
};
use quorate_store::{FINISHED_OPERATIONS_KEPT, Key, Kind, Prefix, Store, Transaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The limit on stored steps for one operation, and on running steps shown. Creating a cluster takes about seven steps for each node.
const STEPS_KEPT: usize = 200;
/// The limit on failed attempts among them. The earliest and the latest are kept.
const FAILURES_KEPT: usize = 30;
/// The size limits for a failure's cause and for each of its other fields.
const CAUSE_BYTES: usize = 3_000;
const PART_BYTES: usize = 500;
/// How many excess operations accumulate before pruning, which has to read all of them.
const PRUNE_BATCH: usize = 50;
/// The problem codes of a promotion whose learner is not ready. It is retried for as long as the joining node is alive.
const NOT_READY_CODES: [Code; 3] = [
    Code::LearnerNotReady,
    Code::LearnerNotStarted,
    Code::OrderTimeout,
];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Work {
    Cluster(StepKind),
    /// The description of a step on the coordinators.
    Coordinators(String),
}

impl Work {
    fn changes_membership(&self) -> bool {
        matches!(self, Work::Cluster(kind) if kind.properties().changes_membership)
    }
}

/// One attempt of a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StepEntry {
    #[serde(skip)]
    pub operation: String,
    step: Work,
    /// The order's ID and kind. Both are empty if the step failed outside of an order.
    order: String,
    kind: String,
    node: String,
    /// The node that ran the order. A control plane runs some orders for other nodes.
    on: String,
    started_ms: u64,
    finished_ms: u64,
    outcome: StepOutcome,
    attempt: u32,
    problem: Option<Problem>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// In the order in which they finished.
    steps: Vec<StepEntry>,
    omitted: u32,
}

impl StepEntry {
    /// A first attempt that has started, and has no order.
    fn new(operation: String, step: Work, node: &str, started: Time) -> Self {
        StepEntry {
            operation,
            step,
            order: String::new(),
            kind: String::new(),
            node: node.to_owned(),
            on: node.to_owned(),
            started_ms: started.0,
            finished_ms: 0,
            outcome: StepOutcome::Running,
            attempt: 1,
            problem: None,
        }
    }

    fn ended(mut self, outcome: StepOutcome, problem: Option<Problem>, now: Time) -> Self {
        (self.outcome, self.finished_ms) = (outcome, now.0);
        self.problem = problem.map(bounded);
        self
    }

    fn running(pending: &OrderRecord) -> Self {
        let order = &pending.order;
        let step = Work::Cluster(pending.step);
        let action = order.action.as_ref();
        let sent = Time(pending.sent_ms);
        StepEntry {
            order: order.id.clone(),
            kind: action.map_or("", |action| action.kind()).to_owned(),
            on: pending.on.clone(),
            ..StepEntry::new(order.operation.clone(), step, &pending.subject, sent)
        }
    }

    pub fn finished(pending: &OrderRecord, result: &OrderResult, now: Time) -> Self {
        let problem = problem_of(result);
        let not_ready = pending.step == StepKind::CheckStorage
            || (problem.as_ref()).is_some_and(|it| is_not_ready(pending.step, it));
        let outcome = match result.status() {
            OrderStatus::Succeeded if problem.is_none() => StepOutcome::Succeeded,
            OrderStatus::Failed if not_ready => StepOutcome::NotReady,
            OrderStatus::Succeeded | OrderStatus::Failed | OrderStatus::Unspecified => {
                StepOutcome::Failed
            }
            OrderStatus::Refused => StepOutcome::Refused,
            OrderStatus::Interrupted => StepOutcome::Interrupted,
        };
        StepEntry::running(pending).ended(outcome, problem, now)
    }

    pub fn lost(pending: &OrderRecord, now: Time) -> Self {
        let what = format!("{} did not report a result", pending.on);
        let problem = Problem::new(Code::OrderLost, what);
        StepEntry::running(pending).ended(StepOutcome::Lost, Some(problem), now)
    }

    /// A step that failed outside of an order of its own.
    pub fn failed(
        operation: Option<&OperationRecord>,
        step: StepKind,
        node: &str,
        problem: Problem,
        now: Time,
    ) -> Self {
        let id = operation.map(|operation| operation.id.clone());
        let entry = StepEntry::new(id.unwrap_or_default(), Work::Cluster(step), node, now);
        entry.ended(StepOutcome::Failed, Some(problem), now)
    }

    pub fn of_coordinator(
        operation: String,
        description: &str,
        node: String,
        ran: std::ops::Range<Time>,
        problem: Option<Problem>,
    ) -> Self {
        let step = Work::Coordinators(description.to_owned());
        let outcome = match problem {
            Some(_) => StepOutcome::Failed,
            None => StepOutcome::Succeeded,
        };
        StepEntry::new(operation, step, &node, ran.start).ended(outcome, problem, ran.end)
    }

    fn log(&self) {
        if !self.order.is_empty() {
            let problem = self.problem.as_ref();
            let reason = problem.map(|problem| problem.reason_of_order(&self.kind));
            tracing::info!(
                operation = %self.operation,
                order = %self.order,
                node = %self.on,
                subject = %self.node,
                kind = %self.kind,
                outcome = %self.outcome,
                duration_ms = self.finished_ms.saturating_sub(self.started_ms),
                reason,
                "order finished"
            );
        }
    }

    fn into_proto(self) -> OperationStep {
        OperationStep {
            node: self.node,
            ran_on: self.on,
            action: self.kind,
            description: match &self.step {
                Work::Cluster(kind) => kind.properties().description.to_owned(),
                Work::Coordinators(description) => description.clone(),
            },
            outcome: self.outcome.to_string(),
            attempt: self.attempt,
            started_unix_ms: self.started_ms as i64,
            finished_unix_ms: self.finished_ms as i64,
            problem: self.problem,
            order: self.order,
            membership_change: self.step.changes_membership(),
        }
    }
}

impl History {
    /// Operations of earlier releases have no history. An unreadable history must not block its cluster, so it is treated as empty.
    fn load(store: &Store, operation: &str) -> Self {
        let history = store.read(&Key::history(operation));
        history.ok().flatten().unwrap_or_default()
    }

    /// The position of the previous attempt of this step, if that did not succeed.
    fn previous_attempt(&self, step: &StepEntry) -> Option<usize> {
        let same = |it: &StepEntry| it.step == step.step && it.node == step.node;
        let position = self.steps.iter().rposition(same)?;
        (self.steps[position].outcome != StepOutcome::Succeeded).then_some(position)
    }

    fn push(&mut self, mut step: StepEntry) {
        if let Some(position) = self.previous_attempt(&step) {
            let previous = &self.steps[position];
            step.attempt = previous.attempt.saturating_add(1);
            // Repeated not-ready attempts are merged into one entry.
            if previous.outcome == StepOutcome::NotReady {
                step.started_ms = self.steps.remove(position).started_ms;
            }
        }
        self.steps.push(step);
        let positions = |failed: bool| {
            let all = self.steps.iter().enumerate();
            all.filter_map(move |(at, it)| (it.outcome.is_failure() == failed).then_some(at))
        };
        let surplus = if positions(true).count() > FAILURES_KEPT {
            positions(true).nth(FAILURES_KEPT / 2)
        } else if self.steps.len() > STEPS_KEPT {
            // The few membership changes say more than the many steps of workers.
            positions(false).min_by_key(|at| self.steps[*at].step.changes_membership())
        } else {
            None
        };
        if let Some(position) = surplus {
            self.steps.remove(position);
            self.omitted = self.omitted.saturating_add(1);
        }
    }
}

/// Logs the steps and adds them to the histories of their operations. Call it at most once for each transaction.
pub fn record(
    store: &Store,
    transaction: Transaction,
    steps: impl IntoIterator<Item = StepEntry>,
) -> Transaction {
    let mut histories: BTreeMap<String, History> = BTreeMap::new();
    for step in steps {
        step.log();
        // Orders that the coordinator sends in the background belong to no operation.
        if store
            .revision_of(&Key::operation(&step.operation))
            .is_some()
        {
            let history = histories.entry(step.operation.clone());
            let history = history.or_insert_with_key(|id| History::load(store, id));
            history.push(step);
        }
    }
    let put =
        |all: Transaction, (id, history): (String, History)| all.put(Key::history(&id), &history);
    histories.into_iter().fold(transaction, put)
}

/// Read `pending` before calling this, so that an order that finishes in between is in the history.
pub fn show(
    store: &Store,
    operation: &OperationRecord,
    pending: &[OrderRecord],
) -> ShowOperationResponse {
    let id = operation.id.as_str();
    let mut history = History::load(store, id);
    let running = pending.iter().filter(|it| it.order.operation == id);
    let mut running: Vec<StepEntry> = running.map(StepEntry::running).collect();
    running.retain(|step| history.steps.iter().all(|it| it.order != step.order));
    let omitted = u32::try_from(running.len().saturating_sub(STEPS_KEPT)).unwrap_or(u32::MAX);
    running.truncate(STEPS_KEPT);
    for step in &mut running {
        let previous = history.previous_attempt(step);
        step.attempt += previous.map_or(0, |at| history.steps[at].attempt);
    }
    if history.steps.is_empty() {
        history.steps = from_legacy_failures(operation);
    }
    history.steps.extend(running);
    history.steps.sort_by_key(|step| step.started_ms);
    ShowOperationResponse {
        operation: Some(operation.info()),
        steps: history
            .steps
            .into_iter()
            .map(StepEntry::into_proto)
            .collect(),
        omitted_steps: history.omitted.saturating_add(omitted),
    }
}

/// The problem of the operation's last attempt at this kind of step, if that has failed.
pub fn last_problem(store: &Store, operation: &str, kind: StepKind) -> Option<Problem> {
    let mut steps = History::load(store, operation).steps.into_iter();
    steps
        .rfind(|entry| entry.step == Work::Cluster(kind))?
        .problem
}

/// Earlier releases recorded only the last failure of each step, without a time.
fn from_legacy_failures(operation: &OperationRecord) -> Vec<StepEntry> {
    let failures = operation.failures.iter().take(FAILURES_KEPT);
    let steps = failures.map(|failure| {
        let problem = Problem::new(Code::OrderFailed, &failure.last_error);
        StepEntry {
            attempt: failure.attempts,
            ..StepEntry::failed(None, failure.kind, &failure.subject.0, problem, Time(0))
        }
    });
    steps.collect()
}

/// A preflight order succeeds even if its checks fail.
fn problem_of(result: &OrderResult) -> Option<Problem> {
    if result.status() != OrderStatus::Succeeded {
        let unknown = || Problem::new(Code::OrderFailed, "the order failed");
        let problem = result.problem.clone().unwrap_or_else(unknown);
        let lines = std::iter::once(&problem.cause).chain(&result.log_tail);
        let lines: Vec<&str> = lines.map(String::as_str).collect();
        let cause = lines.join("\n").trim().to_owned();
        return Some(problem.because(cause));
    }
    let findings = result.findings.iter();
    let fatal: Vec<String> = findings
        .filter(|finding| finding.severity() == Severity::Fatal)
        .map(|it| format!("{}: {}", it.name, it.problem.clone().unwrap_or_default()))
        .collect();
    let problem = || Problem::new(Code::ChecksFailed, "the node did not pass its checks");
    (!fatal.is_empty()).then(|| problem().because(fatal.join("\n")))
}

fn bounded(mut problem: Problem) -> Problem {
    shorten(&mut problem.cause, CAUSE_BYTES);
    for part in [
        &mut problem.code,
        &mut problem.what,
        &mut problem.r#where,
        &mut problem.next,
    ] {
        shorten(part, PART_BYTES);
    }
    problem
}

/// Removes the middle, because a program's reason for exiting is in its last lines.
fn shorten(text: &mut String, bytes: usize) {
    if text.len() > bytes {
        let boundary = |from| (from..text.len()).find(|at| text.is_char_boundary(*at));
        let start = boundary(bytes / 3).unwrap_or(text.len());
        let end = boundary(text.len() - 2 * bytes / 3).unwrap_or(text.len());
        text.replace_range(start..end, GAP);
    }
}

/// Whether a failure only means that the step is to be repeated.
pub fn is_not_ready(step: StepKind, problem: &Problem) -> bool {
    (step == StepKind::PromoteMember && NOT_READY_CODES.iter().any(|it| problem.code == *it))
        || (step == StepKind::Drain && problem.code == Code::DrainPostponed)
}

/// Adds the deletion of the oldest finished operations to `transaction`, if there are too many.
pub fn prune_operations(store: &Store, transaction: Transaction) -> Result<Transaction, Problem> {
    let all = Prefix::all(Kind::Operation);
    if store.revisions(&all).len() < FINISHED_OPERATIONS_KEPT + PRUNE_BATCH {
        return Ok(transaction);
    }
    let ended = |operation: &OperationRecord| operation.finished_ms != 0;
    let old = store.surplus(&all, FINISHED_OPERATIONS_KEPT, ended);
    let keys = old.map_err(store_error)?.into_iter();
    Ok(keys.fold(transaction, |transaction, id| {
        transaction
            .delete(Key::operation(&id))
            .delete(Key::history(&id))
    }))
}
