//! Plans an adoption, and stores the cluster if it is still as the plan showed it.

use super::discover;
use super::proposal::{self, Proposal};
use crate::operations::admission::Admission;
use crate::operations::refusals::{combine, ineligible_nodes};
use quorate_planner::model::{ActiveOperation, Adoption};
use quorate_proto::v1::{AdoptRequest, ApplyResponse, Code, PlanAdoptionResponse, Problem};
use quorate_spec::resolve::is_name;
use quorate_state::{ClusterRecord, OperationKind, images};
use quorate_store::{Entry, Key, Transaction};

pub async fn plan(
    admission: &Admission<'_>,
    request: &AdoptRequest,
) -> Result<PlanAdoptionResponse, Problem> {
    replaced(admission, request)?;
    Ok(match evaluate(admission, request).await? {
        Ok(proposal) => proposal.plan,
        Err(refusals) => PlanAdoptionResponse {
            cluster: request.cluster.clone(),
            refusals,
            ..PlanAdoptionResponse::default()
        },
    })
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &AdoptRequest,
) -> Result<ApplyResponse, Problem> {
    let replaced = replaced(admission, request)?;
    let Proposal { plan, mut record } = evaluate(admission, request).await?.map_err(combine)?;
    if plan.file != request.file {
        return Err(Problem::new(
            Code::RefusedConflict,
            "the cluster has changed since the plan was made",
        )
        .at(&request.cluster)
        .next("run the command again"));
    }
    if let Some(old) = &replaced {
        record.revision = record.revision.max(old.value.revision);
    }
    record.images = images::digest(&record.spec, &*admission.shared.artifacts);
    record.active.set(ActiveOperation::Adoption(Adoption {}));
    let transaction = Transaction::new().put(Key::source(&record.name), &plan.file);
    let expected = replaced.map(|it| it.revision);
    admission
        .begin(OperationKind::Adopt, record, expected, transaction)
        .await
}

async fn evaluate(
    admission: &Admission<'_>,
    request: &AdoptRequest,
) -> Result<Result<Proposal, Vec<Problem>>, Problem> {
    let shared = admission.shared;
    let found = match discover::run(shared, request).await? {
        Ok(found) => found,
        Err(refusals) => return Ok(Err(refusals)),
    };
    let id = shared.new_id().to_string().to_ascii_lowercase();
    let proposal = proposal::make(request, &found, id, shared.now_ms());
    Ok(proposal.and_then(|proposal| {
        let taken = ineligible_nodes(shared, admission.caller, &proposal.record.spec);
        taken.is_empty().then_some(proposal).ok_or(taken)
    }))
}

/// The record that this adoption replaces: that of a cluster whose API server did not answer the first time.
fn replaced(
    admission: &Admission<'_>,
    request: &AdoptRequest,
) -> Result<Option<Entry<ClusterRecord>>, Problem> {
    let name = &request.cluster;
    let from = &request.from;
    if !is_name(name) {
        return Err(Problem::new(Code::InvalidName, format!("{name:?} is not a valid name for a cluster"))
            .next("use at most 63 lower-case letters, digits, '-' and '.', starting and ending with a letter or digit"));
    }
    let existing = admission.shared.cluster(name)?;
    let is_partial = existing
        .iter()
        .flat_map(|it| &it.adoption)
        .any(|it| it.is_partial());
    match admission.shared.cluster_of(from) {
        Some(owner) if owner == *name && is_partial => admission.idle(name).map(Some),
        Some(owner) => Err(Problem::new(
            Code::RefusedTaken,
            format!("this coordinator already manages {from}, in the cluster {owner}"),
        )
        .next(format!(
            "to get its cluster file: quorate cluster export {owner}"
        ))),
        None if existing.is_some() => Err(Problem::new(
            Code::RefusedTaken,
            format!("a cluster named {name} exists"),
        )
        .next("choose another name")),
        None => Ok(None),
    }
}
