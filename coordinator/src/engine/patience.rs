//! Operations that fail, also those that wait for what does not come: while one is under way nothing else begins in the cluster, not the removal
//! of the very machine that it waits for, no renewal of certificates, and no snapshot by the schedule.

use super::endpoint::{give_up, refuse};
use super::leaving;
use super::records::ClusterRecord;
use super::view::View;
use quorate_planner::endpoint::Rotation;
use quorate_planner::intent::NodeName;
use quorate_planner::progress::{Phase, describe};
use quorate_planner::round::{Outcome, Round, of_file};
use quorate_planner::shutdown::AWAITED_MS;
use quorate_planner::step::{Membership, SideStep, StepKind};
use quorate_planner::time::Time;
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;

/// Nodes that a failed operation names: thousands may lack the same package.
pub(super) const NAMED: usize = 20;
/// For a machine that is yet to be enrolled: somebody installs it meanwhile, and goes home in between.
const ENROLLED_WITHIN_MS: u64 = 24 * 60 * 60 * 1_000;
/// For the membership change of a cancelled operation: a joiner without its etcd is given up after half a minute. What stands still for longer
/// waits for a machine, and goes on with it whether there is an operation or not.
const SLOT_STANDS_MS: u64 = 60 * 1_000;

/// Since when nothing has moved in the operation under way.
#[derive(Default)]
pub(super) struct Patience {
    operation: Option<String>,
    since: Option<Time>,
}

impl Patience {
    /// As long as a machine is waited for that was started again.
    pub fn is_over(&mut self, view: &View, round: &Round) -> bool {
        let moves = moves(view, round);
        if self.operation != view.record.operation || moves {
            self.operation.clone_from(&view.record.operation);
            self.since = None;
        }
        let since = *self.since.get_or_insert(view.now);
        !moves && !ends_by_word(&view.record) && view.now.since(since) >= most(view, round)
    }
}

/// For how long nothing may move.
fn most(view: &View, round: &Round) -> u64 {
    if view.cancelled_by().is_some() {
        let may_complete = view.slot.is_some() && round.outcome == Outcome::Working;
        return if may_complete { SLOT_STANDS_MS } else { 0 };
    }
    let mut nodes = view.intent.nodes.iter();
    match nodes.all(|node| view.facts.node(&node.name).enrolled) {
        true => AWAITED_MS,
        false => ENROLLED_WITHIN_MS,
    }
}

/// An order to a machine that is away waits as well. What a cancelled operation would still do does not begin.
fn moves(view: &View, round: &Round) -> bool {
    let begins = view.begins();
    let steps = round.side.iter().filter(|_| begins).map(SideStep::kind);
    let running = view.facts.running.iter();
    let running = running.filter(|run| view.facts.node(&run.on).connected);
    let membership = match &round.membership {
        Membership::Settled | Membership::Wait(_) | Membership::Underway(..) => false,
        Membership::Begin(..) => begins,
        Membership::Continue(_)
        | Membership::Complete(_)
        | Membership::Abandon(_)
        | Membership::Release(_) => true,
    };
    membership || steps.chain(running.map(|run| run.kind)).any(of_file)
}

/// These wait for as long as the operator wants, who has a command that ends them, or bound their waits themselves.
fn ends_by_word(record: &ClusterRecord) -> bool {
    let moves = |it: &Rotation| it.other.is_some();
    record.rotation.as_ref().is_some_and(moves)
        || record.recovery.is_some()
        || record.shutdown.is_some()
        || record.drill.is_some()
}

/// Which nodes keep it from going on, and why.
pub(super) fn stuck(view: &View, nodes: &[NodeName]) -> Problem {
    let named = &nodes[..nodes.len().min(NAMED)];
    let mut each: Vec<String> = named
        .iter()
        .map(|node| {
            let known = view.facts.node(node);
            let why = match view.facts.failed(node) {
                Some(trouble) => trouble.last_error.clone(),
                None => known.preflight_fatal.join("; "),
            };
            format!("{node}: {why}")
        })
        .collect();
    let more = nodes.len() - named.len();
    if more > 0 {
        each.push(format!("and {more} more: quorate status"));
    }
    Problem::new(
        "operation-failed",
        format!("{} of the nodes failed", nodes.len()),
    )
    .at(named
        .iter()
        .map(|n| n.0.clone())
        .collect::<Vec<_>>()
        .join(", "))
    .because(each.join("\n         "))
    .next(again(&view.record))
}

/// What the operation waited for.
pub(super) fn waited(view: &View, round: &Round) -> Problem {
    let mut nodes = Vec::new();
    let mut reasons = BTreeSet::new();
    for (node, progress) in &round.progress {
        if progress.phase != Phase::Ready {
            nodes.push(node.0.as_str());
            reasons.insert(format!("{node}: {}", progress.detail));
        } else if !progress.detail.is_empty() {
            reasons.insert(progress.detail.clone());
        }
    }
    let more = reasons.len().saturating_sub(NAMED);
    let more = (more > 0).then(|| format!("and {more} more: quorate status"));
    let reasons: Vec<String> = reasons.into_iter().take(NAMED).chain(more).collect();
    nodes.truncate(NAMED);
    Problem::new("operation-waited", "nothing has moved for too long")
        .at(nodes.join(", "))
        .because(reasons.join("\n         "))
        .next(format!(
            "{}\na machine that is gone for good: quorate node remove NAME --dead",
            again(&view.record)
        ))
}

/// On an operator's word, with what is left to do for somebody.
pub(super) fn cancelled(view: &View, who: &str) -> Problem {
    let after = ClusterRecord {
        operation: None,
        ..given_up(view)
    };
    let next = match refuse::under_way(&after) {
        Some(problem) => problem.next,
        None => "finished steps stay, and are not repeated if it is asked for again\na node that is not to join after all: quorate node remove NAME"
            .to_owned(),
    };
    let stopped = view.facts.troubles.iter().filter(|it| it.permanent);
    let stopped = stopped.map(|it| format!("{}: not finished: {}", it.subject, describe(it.kind)));
    Problem::new("operation-cancelled", format!("cancelled by {who}"))
        .at(view.record.name.clone())
        .because(stopped.take(NAMED).collect::<Vec<_>>().join("\n         "))
        .next(next)
}

/// A node that was drained, or whose drain was cancelled, and that stays after all is still cordoned.
pub(super) fn with_uncordon(view: &View, after: &ClusterRecord, problem: Problem) -> Problem {
    let interrupted = |node| {
        let drain = view.facts.trouble(StepKind::Drain, node);
        drain.is_some_and(|it| it.permanent)
    };
    let leaving = view.record.leaving.as_ref();
    let drained = leaving.filter(|it| it.drained || interrupted(&it.node));
    let Some(stays) = drained.filter(|_| after.leaving.is_none()) else {
        return problem;
    };
    let (node, rest) = (&stays.node, &problem.next);
    let next = format!("so that {node} takes pods again: kubectl uncordon {node}\n{rest}");
    problem.next(next)
}

/// How the operator goes on after an operation that failed.
pub(super) fn again(record: &ClusterRecord) -> String {
    let ended = ClusterRecord {
        operation: None,
        ..record.clone()
    };
    match refuse::under_way(&ended) {
        Some(problem) => format!("correct what is named, then: {}", problem.next),
        None => "correct what is named, then apply the file again; finished steps are not repeated"
            .to_owned(),
    }
}

/// The record after an operation that failed or was cancelled: what nothing goes on with is not left in the way of the next one.
pub(super) fn given_up(view: &View) -> ClusterRecord {
    let mut record = leaving::turned_back(&view.record, &view.facts);
    record.stray = None;
    give_up(&mut record);
    record
}
