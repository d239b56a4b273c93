//! Runs an update, and undoes it if it fails.

use crate::context::Context;
use crate::state::rollback::Rollback;
use quorate_proto::v1::{Code, Problem};

/// The rollback gets at least a third of the order's time. It downloads nothing, so it is faster than the update.
const ROLLBACK_DIVISOR: u32 = 3;

/// If the rollback fails too, the previous state stays on disk for the next attempt.
pub async fn run<T>(
    context: &Context,
    mut rollback: Rollback,
    update: impl AsyncFnOnce(&Context, &mut Rollback) -> Result<T, Problem>,
    undo: impl AsyncFnOnce(&mut Rollback) -> Result<(), Problem>,
) -> Result<T, Problem> {
    let limited = Context {
        deadline: context.deadline - context.time_left() / ROLLBACK_DIVISOR,
        ..context.clone()
    };
    let problem = match Box::pin(update(&limited, &mut rollback)).await {
        Ok(result) => return rollback.discard().map(|()| result),
        Err(problem) => problem,
    };
    context.say(format!("rolling back: {problem}"));
    let cause = with_cause(&problem);
    if let Err(other) = Box::pin(undo(&mut rollback)).await {
        let node = context.node().map_or("NODE", |node| &node.name);
        return Err(Problem::new(Code::UpdateFailed, "the change failed, and could not be undone")
            .because(format!("{cause}; the rollback failed too: {}", with_cause(&other)))
            .next(format!("run `quorate check` and `quorate logs {node} kubelet`, correct the cause, then repeat the command")));
    }
    if let Err(other) = rollback.discard() {
        context.say(format!(
            "cannot delete the copies of the previous files: {other}"
        ));
    }
    let next = match problem.next.is_empty() {
        true => "correct the cause, then repeat the command".to_owned(),
        false => problem.next,
    };
    let failure = Problem::new(
        Code::UpdateRolledBack,
        "the change failed, and was rolled back",
    );
    Err(failure.because(cause).next(next))
}

/// A problem on one line, as the cause of another.
pub fn with_cause(problem: &Problem) -> String {
    match problem.cause.is_empty() {
        true => problem.what.clone(),
        false => format!("{}: {}", problem.what, problem.cause),
    }
}
