//! Divides an order's time between the update and its rollback, and reports how a failed update has ended.

use crate::context::Context;
use crate::state::rollback::Rollback;
use quorate_proto::problem::{UPDATE_FAILED, UPDATE_ROLLED_BACK};
use quorate_proto::v1::Problem;

/// The rollback gets at least a third of the order's time. It downloads nothing, so it is faster than the update.
const ROLLBACK_DIVISOR: u32 = 3;

/// The context for the update itself, whose deadline leaves time to undo it.
pub fn context(context: &Context) -> Context {
    Context {
        deadline: context.deadline - context.time_left() / ROLLBACK_DIVISOR,
        ..context.clone()
    }
}

/// If the rollback has failed too, the previous state stays on disk for the next attempt.
pub fn failure(
    context: &Context,
    rollback: Rollback,
    problem: Problem,
    undone: Result<(), Problem>,
) -> Problem {
    let node = context.node().map_or("NODE", |node| &node.name);
    let cause = match problem.cause.is_empty() {
        true => problem.what,
        false => format!("{}: {}", problem.what, problem.cause),
    };
    if let Err(other) = undone {
        return Problem::new(UPDATE_FAILED, format!("the update of {node} failed, and could not be undone"))
            .at(node)
            .because(format!("{cause}; the rollback failed too: {other}"))
            .next(format!("run `quorate check` and `quorate logs {node} kubelet`, correct the cause, then apply the cluster file again"));
    }
    if let Err(other) = rollback.discard() {
        context.say(format!(
            "cannot delete the copies of the previous files: {other}"
        ));
    }
    Problem::new(
        UPDATE_ROLLED_BACK,
        format!("the update of {node} failed, and was rolled back"),
    )
    .at(node)
    .because(cause)
    .next(match problem.next.is_empty() {
        true => "correct the cause, then apply the cluster file again".to_owned(),
        false => problem.next,
    })
}
