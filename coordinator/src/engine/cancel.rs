//! `quorate operation cancel`. The request is stored in the operation's record. From then on the cluster's loop starts no further step,
//! interrupts waiting orders ([`super::interrupt`]), completes a membership change that is under way, and ends the operation
//! ([`super::patience`]).

use super::endpoint::refuse;
use super::handle::unknown_operation;
use super::interrupt;
use super::leaving;
use super::patience::NAMED;
use super::records::{ClusterRecord, OperationRecord};
use super::shared::{Shared, stored};
use super::telling;
use super::watched::Line;
use crate::store::{Key, Transaction};
use quorate_planner::endpoint::Rotation;
use quorate_planner::facts::ChangeKind;
use quorate_planner::leaving::Leaving;
use quorate_planner::progress::describe;
use quorate_planner::round::of_file;
use quorate_planner::shutdown::Wanted;
use quorate_proto::v1::{CancelOperationResponse, Problem};

/// The loop writes the same records while it works, a few times a second at most.
const TRIES: u32 = 5;
/// Older agents run every order to its end.
const CANCELS_SINCE_PROTOCOL: u32 = 3;

/// Returns at once; who wants to see it end watches the operation.
pub async fn cancel(
    shared: &Shared,
    caller: &str,
    id: &str,
) -> Result<CancelOperationResponse, Problem> {
    let mut tries = 0;
    loop {
        tries += 1;
        match give_word(shared, caller, id).await {
            Err(problem) if problem.code == "refused-conflict" && tries < TRIES => {}
            given => {
                let operation = given?;
                return Ok(CancelOperationResponse {
                    finishing: finishing(shared, &operation)?,
                    operation: Some(telling::info(&operation)),
                });
            }
        }
    }
}

/// The work that the operation still waits for because it cannot be interrupted.
fn finishing(shared: &Shared, operation: &OperationRecord) -> Result<Vec<String>, Problem> {
    if operation.finished_ms != 0 {
        return Ok(Vec::new());
    }
    let mut lines = Vec::new();
    let change = shared.slot(&operation.cluster)?.map(|it| it.change);
    if let Some(change) = change.filter(|it| it.kind != ChangeKind::Found) {
        let node = change.node;
        lines.push(format!(
            "{node}: its etcd membership change, as far as it can proceed"
        ));
    }
    for pending in shared.pending(&operation.cluster)? {
        let agent = shared.agents.get(&pending.on).filter(|it| it.connected);
        let Some(agent) = agent.filter(|_| of_file(pending.step)) else {
            continue;
        };
        if !interrupt::is_cancellable(&pending) || agent.protocol < CANCELS_SINCE_PROTOCOL {
            let (step, limit) = (describe(pending.step), pending.order.timeout_seconds);
            lines.push(format!(
                "{}: {step} (time limit {limit} s)",
                pending.subject
            ));
        }
    }
    let more = lines.len().saturating_sub(NAMED);
    lines.truncate(NAMED);
    lines.extend((more > 0).then(|| format!("and {more} more steps")));
    Ok(lines)
}

async fn give_word(shared: &Shared, caller: &str, id: &str) -> Result<OperationRecord, Problem> {
    let key = Key::operation(id);
    let known = shared.store.entry::<OperationRecord>(&key);
    let known = known
        .map_err(stored)?
        .ok_or_else(|| unknown_operation(id))?;
    let operation = known.value;
    if operation.finished_ms != 0 || operation.cancelled_by.is_some() {
        return Ok(operation);
    }
    let cluster = refuse::known(shared, &operation.cluster)?;
    let record = &cluster.value;
    if let Some(refusal) = refusal(record) {
        return Err(refusal);
    }
    let operation = OperationRecord {
        cancelled_by: Some(caller.to_owned()),
        ..operation
    };
    let of_cluster = Key::cluster(&record.name);
    let detail = format!("{id}: {} of {}", operation.kind, record.name);
    // The cluster's record is written as it was: the loop writes an operation on condition that this one has not changed.
    let transaction = Transaction::new()
        .unchanged(key.clone(), known.revision)
        .unchanged(of_cluster.clone(), cluster.revision)
        .put(key, &operation)
        .put(of_cluster, record)
        .audit(caller, "operation-cancel", detail);
    shared.store.commit(transaction).await.map_err(stored)?;
    let line = Line {
        node: String::new(),
        text: format!("cancelled by {caller}: waits and retries stop, and no further step starts"),
    };
    shared.watched.line(id, line);
    shared.wake(&record.name);
    Ok(operation)
}

/// What has begun and has a way back, or an end, of its own.
fn refusal(record: &ClusterRecord) -> Option<Problem> {
    let name = &record.name;
    let moves = |it: &&Rotation| it.other.is_some();
    let serves_no_more = |it: &&Leaving| it.serves_no_more();
    let (cause, next) = if let Some(recovery) = &record.recovery {
        (
            format!(
                "members are stopped for the recovery from {}, and only its end brings them back",
                recovery.node
            ),
            format!("go on with: quorate recover --cluster {name}"),
        )
    } else if let Some(shutdown) = &record.shutdown {
        of_shutdown(name, shutdown.wanted)
    } else if let Some(drill) = &record.drill {
        (
            format!(
                "the drill on {} ends by itself, and what is down comes back by itself",
                drill.node
            ),
            format!("quorate status {name}"),
        )
    } else if let Some(rotation) = record.rotation.as_ref().filter(moves) {
        of_rotation(name, rotation)
    } else {
        let leaving = record.leaving.as_ref().filter(serves_no_more)?;
        let again = leaving::command(leaving);
        (
            format!("{} serves no more, and can only leave", leaving.node),
            format!("go on with: {again}; if the machine is gone for good: {again} --dead"),
        )
    };
    let what = "this operation cannot be cancelled";
    let problem = Problem::new("refused-cancel", what).at(name.clone());
    Some(problem.because(cause).next(next))
}

fn of_shutdown(name: &str, wanted: Wanted) -> (String, String) {
    let (cause, next) = match wanted {
        Wanted::Stopped => (
            "nodes are stopped already, and stay so until the cluster is started",
            format!("quorate cluster start {name}"),
        ),
        Wanted::Running => (
            "nodes run already, and stay so until the cluster is stopped",
            format!("quorate cluster stop {name}"),
        ),
        Wanted::Forgotten => (
            "what is forgotten or reset does not come back",
            format!("to leave the other machines as they are: quorate cluster forget {name}"),
        ),
    };
    (cause.to_owned(), next)
}

fn of_rotation(name: &str, rotation: &Rotation) -> (String, String) {
    let cause = format!("the endpoint is being moved to {}", rotation.target);
    let next = match rotation.reversed() {
        Some(_) if !rotation.rolling_back => format!("quorate endpoint rollback --cluster {name}"),
        Some(_) | None => format!("let it end: quorate endpoint show --cluster {name}"),
    };
    (cause, next)
}

#[cfg(test)]
mod tests;
