//! Validates a request to stop or start a cluster, and starts the operation. A stop first waits for a snapshot.

use crate::engine::execute::{snapshots, storage};
use crate::engine::observe::Observation;
use crate::engine::operations::admission::{self, Admission};
use crate::engine::operations::refusals::{self, ensure_none};
use crate::engine::state::{ClusterRecord, OperationKind};
use crate::store::{Entry, Key, Transaction};
use quorate_planner::model::{ActiveOperation, Facts, Intent, Shutdown, Wanted};
use quorate_proto::v1::*;

/// What was asked for, looked at.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub intent: Intent,
    pub facts: Facts,
    pub wanted: Wanted,
    pub nothing_to_do: bool,
    pub refusals: Vec<Problem>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &PowerRequest,
) -> Result<ApplyResponse, Problem> {
    let shared = admission.shared;
    let proposal = consider(admission, request)?;
    ensure_none(proposal.refusals)?;
    let record = proposal.entry.value;
    let same = record.active.shutdown().map(|it| it.wanted) == Some(proposal.wanted);
    if let Some(operation) = record.operation.as_ref().filter(|_| same) {
        return Ok(admission::running(operation.clone()));
    }
    if proposal.nothing_to_do {
        return Ok(admission::nothing_to_do());
    }
    if !request.on && record.active.shutdown().is_none() {
        let against = storage::check_before_stop(shared, &record, &proposal.facts).await;
        against.map_or(Ok(()), Err)?;
    }
    let saves = !request.on && !request.without_snapshot && record.active.shutdown().is_none();
    if saves && snapshots::possible(shared, &record) {
        let request = CreateSnapshotRequest {
            cluster: record.name.clone(),
        };
        let saved = snapshots::create(shared, admission.caller, &request).await;
        saved.map_err(not_saved)?;
    }
    let (wanted, since) = (proposal.wanted, shared.now());
    let updated = record.with(ActiveOperation::Shutdown(Shutdown { wanted, since }));
    let kind = match request.on {
        true => OperationKind::ClusterStart,
        false => OperationKind::ClusterStop,
    };
    // Nobody joins or leaves in between.
    let transaction = Transaction::new().absent(Key::slot(&updated.name));
    let known = Some(proposal.entry.revision);
    admission.begin(kind, updated, known, transaction).await
}

fn not_saved(problem: Problem) -> Problem {
    Problem::new(
        "refused-no-snapshot",
        "etcd could not be saved, so that nothing was stopped",
    )
    .at(problem.r#where)
    .because(problem.what)
    .next("correct it, or stop without a snapshot: --no-snapshot")
}

pub fn consider(admission: &Admission<'_>, request: &PowerRequest) -> Result<Proposal, Problem> {
    let shared = admission.shared;
    let wanted = if request.on {
        Wanted::Running
    } else {
        Wanted::Stopped
    };
    let entry = shared.cluster_entry(&request.cluster)?;
    // The way there can be turned round at any time; that is the one change that a stopped cluster takes.
    let present = entry.value.active.shutdown().map(|it| it.wanted);
    let entry = match (present, wanted) {
        (Some(Wanted::Stopped | Wanted::Running), _) | (None, Wanted::Running) => entry,
        (Some(Wanted::Forgotten), _) | (None, Wanted::Stopped | Wanted::Forgotten) => {
            admission.idle(&request.cluster)?
        }
    };
    let record = &entry.value;
    let Observation { intent, facts, .. } = Observation::of(shared, record)?;
    let nothing_to_do = match (record.active.shutdown(), wanted) {
        (None, Wanted::Running) => true,
        (None, Wanted::Stopped | Wanted::Forgotten) => false,
        (Some(shutdown), wanted) => shutdown.wanted == wanted && record.operation.is_none(),
    };
    let refusals = match (record.active.shutdown(), wanted) {
        (None, Wanted::Stopped) => unformed(record).into_iter().collect(),
        (_, Wanted::Running | Wanted::Forgotten) | (Some(_), Wanted::Stopped) => Vec::new(),
    };
    Ok(Proposal {
        entry,
        intent,
        facts,
        wanted,
        nothing_to_do,
        refusals,
    })
}

/// A start could form nothing.
fn unformed(record: &ClusterRecord) -> Option<Problem> {
    let unformed = || refusals::unformed(&record.name);
    record.founder.is_none().then(unformed)
}
