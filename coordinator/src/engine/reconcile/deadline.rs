//! The progress deadline. A running operation blocks everything else in its cluster, including the removal of the
//! machine that it waits for, certificate renewal and scheduled snapshots. So an operation that makes no progress has
//! to fail.

use crate::engine::observe::View;
use crate::engine::operations;
use quorate_planner::model::{Membership, Outcome, SideStep, Time};
use quorate_planner::operations::shutdown::AWAITED_MS;
use quorate_planner::round::Round;

/// For a machine that is yet to be enrolled: somebody installs it meanwhile, and goes home in between.
const ENROLLED_WITHIN_MS: u64 = 24 * 60 * 60 * 1_000;
/// For the membership change of a cancelled operation: a joiner without its etcd is given up after half a minute. What stands still for longer
/// waits for a machine, and goes on with it whether there is an operation or not.
const SLOT_STANDS_MS: u64 = 60 * 1_000;

/// Since when nothing has moved in the operation under way.
#[derive(Default)]
pub struct ProgressDeadline {
    operation: Option<String>,
    since: Option<Time>,
}

impl ProgressDeadline {
    /// As long as a machine is waited for that was started again.
    pub fn is_over(&mut self, view: &View, round: &Round) -> bool {
        let moves = makes_progress(view, round);
        if self.operation != view.record.operation || moves {
            self.operation.clone_from(&view.record.operation);
            self.since = None;
        }
        let since = *self.since.get_or_insert(view.now);
        let applies = operations::current(&view.record).is_none_or(|it| it.has_progress_deadline());
        !moves && applies && view.now.since(since) >= limit_ms(view, round)
    }
}

/// For how long nothing may move.
fn limit_ms(view: &View, round: &Round) -> u64 {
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
fn makes_progress(view: &View, round: &Round) -> bool {
    let begins = view.may_start_steps();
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
    membership
        || steps
            .chain(running.map(|run| run.kind))
            .any(|kind| !kind.properties().background)
}
