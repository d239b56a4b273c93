//! The progress deadline. A running operation blocks everything else in its cluster, including the removal of the
//! machine that it waits for, certificate renewal and scheduled snapshots. So an operation that makes no progress has
//! to fail.

use crate::observe::View;
use crate::operations;
use quorate_planner::model::{MembershipDecision, Outcome, Step, Time};
use quorate_planner::operations::shutdown::BOOT_DEADLINE_MS;
use quorate_planner::round::Round;

/// The deadline while a node is not enrolled yet. Installing a machine may take until the next working day.
const ENROLLMENT_DEADLINE_MS: u64 = 24 * 60 * 60 * 1_000;
/// The deadline for the membership change of a cancelled operation. A join whose etcd does not start is abandoned after half a minute. A
/// change that stalls for longer is waiting for a machine, and resumes without an operation.
const CANCELLED_CHANGE_DEADLINE_MS: u64 = 60 * 1_000;

/// Tracks how long the running operation has made no progress.
#[derive(Default)]
pub struct ProgressDeadline {
    operation: Option<String>,
    since: Option<Time>,
    /// How many agents of another version the last round had. Each upgrade is progress, because the operation may wait for all of them.
    other_versions: usize,
}

impl ProgressDeadline {
    /// Whether the operation has stalled for too long. The usual limit is the time allowed for a machine to reboot.
    pub fn is_exceeded(&mut self, view: &View, round: &Round) -> bool {
        let nodes = view.facts.nodes.values();
        let other_versions = nodes.filter(|node| node.is_other_version).count();
        let before = std::mem::replace(&mut self.other_versions, other_versions);
        let progressing = other_versions < before || makes_progress(view, round);
        if self.operation != view.record.operation || progressing {
            self.operation.clone_from(&view.record.operation);
            self.since = None;
        }
        let since = *self.since.get_or_insert(view.now);
        let applies = operations::current(&view.record).is_none_or(|it| it.has_progress_deadline());
        !progressing && applies && view.now.since(since) >= limit_ms(view, round)
    }
}

/// How long the operation may make no progress.
fn limit_ms(view: &View, round: &Round) -> u64 {
    if view.cancelled_by().is_some() {
        let may_complete = view.membership_lock.is_some() && round.outcome == Outcome::Working;
        return if may_complete {
            CANCELLED_CHANGE_DEADLINE_MS
        } else {
            0
        };
    }
    let mut nodes = view.desired.nodes.iter();
    match nodes.all(|node| view.facts.node(&node.name).enrolled) {
        true => BOOT_DEADLINE_MS,
        false => ENROLLMENT_DEADLINE_MS,
    }
}

/// An order to a disconnected node is not progress. Neither is a step that a cancelled operation will not start.
fn makes_progress(view: &View, round: &Round) -> bool {
    let may_start = view.may_start_steps();
    let steps = round.steps.iter().filter(|_| may_start).map(Step::kind);
    let running = view.facts.running.iter();
    let running = running.filter(|run| view.facts.node(&run.on).connected);
    let membership = match &round.membership {
        MembershipDecision::Settled
        | MembershipDecision::Wait(_)
        | MembershipDecision::Running(..) => false,
        MembershipDecision::Begin(..) => may_start,
        MembershipDecision::Continue(_)
        | MembershipDecision::Complete(_)
        | MembershipDecision::Abandon(_)
        | MembershipDecision::Release(_) => true,
    };
    membership
        || steps
            .chain(running.map(|run| run.kind))
            .any(|kind| !kind.properties().background)
}
