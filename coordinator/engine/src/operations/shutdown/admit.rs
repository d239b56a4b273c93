//! Validates a request to stop or start a cluster, and starts the operation. A stop first waits for a snapshot.

use crate::execute::{snapshots, storage};
use crate::observe::Observation;
use crate::operations::admission::{self, Admission};
use quorate_planner::model::{ActiveOperation, DesiredState, Facts, Shutdown, ShutdownTarget};
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::{Entry, Key, Transaction};

/// A validated request to stop or start a cluster.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub desired: DesiredState,
    pub facts: Facts,
    pub wanted: ShutdownTarget,
    pub nothing_to_do: bool,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &PowerRequest,
) -> Result<ApplyResponse, Problem> {
    let shared = admission.shared;
    let proposal = evaluate(admission, request)?;
    let record = proposal.entry.value;
    let same = record.active.shutdown().map(|it| it.wanted) == Some(proposal.wanted);
    if let Some(operation) = record.operation.as_ref().filter(|_| same) {
        return Ok(admission::running(operation.clone()));
    }
    if proposal.nothing_to_do {
        return Ok(admission::nothing_to_do());
    }
    if !request.on && record.active.shutdown().is_none() {
        let refusal = storage::check_before_stop(shared, &record, &proposal.facts).await;
        refusal.map_or(Ok(()), Err)?;
    }
    let needs_snapshot =
        !request.on && !request.without_snapshot && record.active.shutdown().is_none();
    if needs_snapshot && snapshots::can_take_snapshot(shared, &record) {
        let request = CreateSnapshotRequest {
            cluster: record.name.clone(),
        };
        let saved = snapshots::create(
            shared,
            admission.caller,
            &request,
            snapshots::Purpose::History,
        )
        .await;
        saved.map_err(snapshot_failed)?;
    }
    let wanted = proposal.wanted;
    let since = shared.now();
    let updated = record.with(ActiveOperation::Shutdown(Shutdown::new(wanted, since)));
    let kind = match request.on {
        true => OperationKind::ClusterStart,
        false => OperationKind::ClusterStop,
    };
    // Fail if a membership change has started meanwhile.
    let transaction = Transaction::new().absent(Key::membership_lock(&updated.name));
    let known = Some(proposal.entry.revision);
    admission.begin(kind, updated, known, transaction).await
}

fn snapshot_failed(problem: Problem) -> Problem {
    Problem::new(
        Code::RefusedNoSnapshot,
        "the etcd snapshot failed, so the cluster was not stopped",
    )
    .at(problem.r#where)
    .because(problem.what)
    .next("fix the cause, or stop without a snapshot: --no-snapshot")
}

pub fn evaluate(admission: &Admission<'_>, request: &PowerRequest) -> Result<Proposal, Problem> {
    let shared = admission.shared;
    let wanted = if request.on {
        ShutdownTarget::Running
    } else {
        ShutdownTarget::Stopped
    };
    let entry = shared.cluster_entry(&request.cluster)?;
    // A stop or a start can be reversed at any time. A stopped cluster accepts no other change. `idle` also refuses a cluster that is not
    // bootstrapped, which could not be started again.
    let current = entry.value.active.shutdown().map(|it| it.wanted);
    let is_first_stop = current.is_none() && !request.on;
    let entry = match is_first_stop || current == Some(ShutdownTarget::Forgotten) {
        true => admission.idle(&request.cluster)?,
        false => entry,
    };
    let record = &entry.value;
    let Observation { desired, facts, .. } = Observation::of(shared, record)?;
    let nothing_to_do = match record.active.shutdown() {
        None => request.on,
        Some(shutdown) => shutdown.wanted == wanted && record.operation.is_none(),
    };
    Ok(Proposal {
        entry,
        desired,
        facts,
        wanted,
        nothing_to_do,
    })
}
