//! Ends an operation that has failed or was cancelled, with an error that says why and how to continue.

use crate::execute::{LoopState, completion};
use crate::observe::View;
use crate::operations::{self, OnFailure};
use quorate_planner::model::{NodeName, Phase};
use quorate_planner::round::Round;
use quorate_proto::v1::{Code, Problem};
use quorate_state::disclosure::has_application;
use quorate_state::{ClusterRecord, OperationKind, OperationState};
use quorate_store::Store;
use std::collections::BTreeSet;

/// The most nodes that an error names. Thousands may fail for the same reason.
pub const MAX_NAMED: usize = 20;

pub enum FailureCause<'a> {
    /// Holds the caller who cancelled the operation.
    Cancelled(&'a str),
    /// The steps on these nodes are not retried any more.
    Stuck(&'a [NodeName]),
    DeadlineExceeded(&'a Round),
}

impl FailureCause<'_> {
    /// The first nodes that failed, or that the operation was waiting for.
    fn nodes(&self) -> Vec<String> {
        let name = |node: &NodeName| node.0.clone();
        match self {
            FailureCause::Cancelled(_) => Vec::new(),
            FailureCause::Stuck(nodes) => nodes.iter().take(MAX_NAMED).map(name).collect(),
            FailureCause::DeadlineExceeded(round) => {
                let waiting = round
                    .progress
                    .iter()
                    .filter(|it| it.1.phase != Phase::Ready);
                waiting.take(MAX_NAMED).map(|it| name(it.0)).collect()
            }
        }
    }
}

/// Ends the running operation, and removes the state that no command could continue.
pub async fn fail(
    cx: &mut LoopState,
    view: &View,
    failure: FailureCause<'_>,
) -> Result<(), Problem> {
    let mut record = ClusterRecord::clone(&view.record);
    let mut cordoned = Vec::new();
    record
        .active
        .retain(|it| match operations::of(it).on_failure(view) {
            OnFailure::Keep => true,
            OnFailure::Discard => false,
            OnFailure::DiscardWithCordons(cordons) => {
                let lifted = cordons.lifted.into_iter().map(|node| node.0);
                record.update.cordons.nodes.extend(lifted);
                cordoned.extend(cordons.kept.into_iter().map(|node| node.0));
                false
            }
        });
    let problem_nodes = failure.nodes();
    let next = next_step(&cx.shared.store, &view.record);
    let (state, mut problem) = match failure {
        FailureCause::Cancelled(caller) => {
            (OperationState::Cancelled, cancelled(view, &record, caller))
        }
        FailureCause::Stuck(nodes) => (OperationState::Failed, stuck(view, nodes, &next)),
        FailureCause::DeadlineExceeded(round) => {
            (OperationState::Failed, deadline_exceeded(round, &next))
        }
    };
    if !problem_nodes.is_empty() {
        problem.r#where = problem_nodes.join(", ");
    }
    if !cordoned.is_empty() {
        problem.next = format!("{}\n{}", how_to_uncordon(&cordoned), problem.next);
    }
    let Some(mut operation) = completion::ended(cx, view, state) else {
        return Ok(());
    };
    operation.problem = Some(problem);
    operation.problem_nodes = problem_nodes;
    completion::store(cx, view, record, operation).await
}

fn how_to_uncordon(nodes: &[String]) -> String {
    let (names, arguments) = (nodes.join(", "), nodes.join(" "));
    let stay = match nodes {
        [_] => "stays cordoned, and gets",
        _ => "stay cordoned, and get",
    };
    format!("{names} {stay} no new pods; to undo that: quorate node uncordon {arguments}")
}

/// The error that names the failed nodes and their causes.
fn stuck(view: &View, nodes: &[NodeName], next: &str) -> Problem {
    let each = nodes.iter().map(|node| {
        let cause = match view.facts.failed(node) {
            Some(failure) => failure.last_error.clone(),
            None => view.facts.node(node).preflight_fatal.join("; "),
        };
        format!("{node}: {cause}")
    });
    Problem::new(
        Code::OperationFailed,
        format!("{} of the nodes failed", nodes.len()),
    )
    .because(causes(each))
    .next(next)
}

/// The error that lists what the operation was waiting for.
fn deadline_exceeded(round: &Round, next: &str) -> Problem {
    let mut reasons = BTreeSet::new();
    for (node, progress) in &round.progress {
        if progress.phase != Phase::Ready {
            reasons.insert(format!("{node}: {}", progress.detail));
        } else if !progress.detail.is_empty() {
            reasons.insert(progress.detail.clone());
        }
    }

    stalled(reasons.into_iter()).next(format!(
        "{next}\nif a machine will not come back: quorate node remove NAME --dead"
    ))
}

pub fn stalled(waits: impl ExactSizeIterator<Item = String>) -> Problem {
    let what = "the operation made no progress before its deadline";
    Problem::new(Code::OperationWaited, what).because(causes(waits))
}

/// The error for a cancelled operation, with the steps that it left unfinished.
fn cancelled(view: &View, after: &ClusterRecord, caller: &str) -> Problem {
    const KEPT: &str = "finished steps are kept, and are not repeated if you run the command again";
    let joins = [OperationKind::Apply, OperationKind::NodeJoin];
    let may_join = (view.operation.iter()).any(|it| joins.contains(&it.kind));
    let next = match conflict_after(after) {
        Some(problem) => problem.next,
        None if may_join => {
            format!("{KEPT}\nto remove a node that should no longer join: quorate node remove NAME")
        }
        None => KEPT.to_owned(),
    };
    let stopped = view.facts.failures.iter().filter(|it| it.permanent);
    let stopped = stopped.map(|it| {
        format!(
            "{}: not finished: {}",
            it.subject,
            it.kind.properties().description
        )
    });
    Problem::new(Code::OperationCancelled, format!("cancelled by {caller}"))
        .at(view.record.name.clone())
        .because(
            stopped
                .take(MAX_NAMED)
                .collect::<Vec<_>>()
                .join("\n         "),
        )
        .next(next)
}

/// The next step after a failed operation.
fn next_step(store: &Store, record: &ClusterRecord) -> String {
    if let Some(advice) = operations::current(record).and_then(|it| it.retry_advice()) {
        return advice.to_owned();
    }
    match conflict_after(record) {
        Some(problem) => format!("fix the cause, then: {}", problem.next),
        // An application's customer has never seen the cluster file.
        None if has_application(store, &record.name) => {
            "fix the cause, then try again; finished steps are not repeated".to_owned()
        }
        None => {
            "fix the cause, then apply the file again; finished steps are not repeated".to_owned()
        }
    }
}

/// The error that other requests will get once the running operation has ended.
fn conflict_after(record: &ClusterRecord) -> Option<Problem> {
    let mut after = record.clone();
    after.operation = None;
    operations::current(&after)?.conflict(&after)
}

/// Joins the first [`MAX_NAMED`] causes, and counts the rest.
fn causes(all: impl ExactSizeIterator<Item = String>) -> String {
    let more = all.len().saturating_sub(MAX_NAMED);
    let more = (more > 0).then(|| format!("and {more} more: quorate status"));
    let lines: Vec<String> = all.take(MAX_NAMED).chain(more).collect();
    lines.join("\n         ")
}
