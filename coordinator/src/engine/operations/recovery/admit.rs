//! Validates a request for a recovery, and starts or resumes the recovery.

use super::precheck::{self, Survey, Wanted};
use crate::engine::observe::{facts_from, pace};
use crate::engine::operations::admission::{self, Admission};
use crate::engine::operations::refusals;
use crate::engine::state::{ClusterRecord, OperationKind, SlotRecord, desired};
use crate::store::{Entry, Key, Revision, Transaction};

use quorate_planner::model::{
    ActiveOperation, Change, ChangeKind, Facts, MemberList, NodeName, Recovery,
};

use quorate_proto::v1::*;
use std::collections::BTreeSet;

/// What was asked for, looked at.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    /// Of the slot, which the recovery takes over.
    pub slot: Option<Revision>,
    /// None if it is refused.
    pub recovery: Option<Recovery>,
    /// The warnings, the refusals, and what is known about the data.
    pub plan: PlanRecoveryResponse,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &RecoveryRequest,
) -> Result<ApplyResponse, Problem> {
    let proposal = consider(admission, request)?;
    let record = proposal.entry.value;
    let Some(recovery) = proposal.recovery else {
        return Err(refusals::combine(proposal.plan.refusals));
    };
    if let Some(operation) = &record.operation
        && record.active.recovery() == Some(&recovery)
    {
        return Ok(admission::running(operation.clone()));
    }
    let node = recovery.node.clone();
    let source = record.spec.node(&node.0);
    let source = source.ok_or_else(|| not_a_member(&record.name, &node))?;
    let slot = SlotRecord {
        change: Change {
            kind: ChangeKind::Recover,
            peer_url: source.peer_url(),
            node,
            since: admission.shared.now(),
            started: false,
        },
    };
    let key = Key::slot(&record.name);
    let transaction = match proposal.slot {
        None => Transaction::new().absent(key.clone()),
        Some(revision) => Transaction::new().unchanged(key.clone(), revision),
    };
    let detail = format!(
        "{}: from {}, without {:?}",
        record.name, recovery.node, request.without
    );
    let transaction =
        transaction
            .put(key, &slot)
            .audit(admission.caller, "quorum-given-up", detail);
    let mut updated = record;
    // This replaces a removal, whose node is now a survivor like the others, or is gone.
    updated.active.set(ActiveOperation::Recovery(recovery));
    // No node may ever bootstrap the cluster again.
    updated.formed = true;
    let kind = OperationKind::Recover;
    let known = Some(proposal.entry.revision);
    admission.begin(kind, updated, known, transaction).await
}

fn not_a_member(cluster: &str, node: &NodeName) -> Problem {
    Problem::new(
        "not-found-node",
        format!("{node} is no member of {cluster}"),
    )
    .next("quorate nodes lists them")
}

pub fn consider(admission: &Admission<'_>, request: &RecoveryRequest) -> Result<Proposal, Problem> {
    let shared = admission.shared;
    let entry = shared.cluster_entry(&request.cluster)?;
    // Before anything is looked at, so that a change in between is noticed.
    let slot = shared.store.revision_of(&Key::slot(&request.cluster));
    let record = &entry.value;
    let intent = desired::intent(record);
    let now = shared.now();
    let mut agents = shared.agents_of(record);
    // Sessions stand for half a minute when the power of their machines is gone.
    pace::disconnect_silent(&mut agents, &intent, now);
    let facts = facts_from(shared, record, &intent, &agents, now)?;
    let without: BTreeSet<NodeName> = request.without.iter().cloned().map(NodeName).collect();
    if let Some(recovery) = resumed(record, request, &facts, &without) {
        let plan = PlanRecoveryResponse {
            warnings: vec!["a recovery that has begun is gone on with".to_owned()],
            ..Default::default()
        };
        let recovery = Some(recovery);
        return Ok(Proposal {
            entry,
            slot,
            recovery,
            plan,
        });
    }
    let mut refusals: Vec<Problem> = conflict(admission, record, &facts).into_iter().collect();
    let survey = precheck::survey(shared, record, &facts, &without);
    let wanted = Wanted {
        member: &request.from_member,
        snapshot: &request.snapshot,
    };
    if refusals.is_empty() {
        refusals = survey.refusals(&wanted);
    }
    let source = survey.source(&wanted);
    let source = source.filter(|_| refusals.is_empty());
    let snapshot = source.and_then(|it| it.snapshot(wanted.snapshot).cloned());
    let recovery = source.map(|source| Recovery {
        id: shared.new_id().to_string(),
        node: NodeName(source.name.clone()),
        snapshot: snapshot.as_ref().map(|it| it.id.clone()),
        gone: gone(&facts, &without),
        expendable: &without - &gone(&facts, &without),
        stopped: BTreeSet::new(),
        made: false,
    });
    let applied = source.and_then(|it| it.applied);
    let mut warnings = Vec::new();
    if let Some(recovery) = &recovery {
        warnings = match &snapshot {
            Some(snapshot) => back_to(&survey, snapshot),
            None => vec![unapplied(recovery, applied)],
        };
        warnings.extend(given_up(&survey, recovery));
    }
    let plan = PlanRecoveryResponse {
        applied_index: applied.unwrap_or_default(),
        last_revision: survey.last_revision(),
        snapshot,
        warnings,
        refusals,
        ..Default::default()
    };
    Ok(Proposal {
        entry,
        slot,
        recovery,
        plan,
    })
}

/// A machine that still answers is reset and joins anew; only one that does not is taken out.
fn gone(facts: &Facts, without: &BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    let away = without.iter().filter(|it| !facts.node(it).connected);
    away.cloned().collect()
}

/// The recovery under way. More machines may be said to be gone later; another source is another recovery, unless the cluster of one
/// was made.
fn resumed(
    record: &ClusterRecord,
    request: &RecoveryRequest,
    facts: &Facts,
    without: &BTreeSet<NodeName>,
) -> Option<Recovery> {
    let recovery = record.active.recovery().cloned()?;
    let named = request.from_member.is_empty() || request.from_member == recovery.node.0;
    let same = request.snapshot.is_empty() || recovery.snapshot.as_ref() == Some(&request.snapshot);
    let given_up = without.contains(&recovery.node);
    if !recovery.made && (!named || !same || given_up) {
        return None;
    }
    let mut named = without.clone();
    named.remove(&recovery.node);
    named.retain(|it| record.spec.node(&it.0).is_some());
    let gone = &recovery.gone | &gone(facts, &named);
    Some(Recovery {
        expendable: &recovery.expendable | &(&named - &gone),
        gone,
        ..recovery
    })
}

/// Whatever needs a quorum to go on is given up with it: a join, a removal, new certificates. A change of the endpoint is turned round
/// first.
fn conflict(admission: &Admission<'_>, record: &ClusterRecord, facts: &Facts) -> Option<Problem> {
    let name = &record.name;
    let founding = facts.change.as_ref().map(|it| it.kind) == Some(ChangeKind::Found);
    if founding || record.founder.is_none() {
        return Some(refusals::unformed(name));
    }
    let active = (admission.current)(record).filter(|it| !it.yields_to_recovery())?;
    active.conflict(record)
}

fn unapplied(recovery: &Recovery, applied: Option<u64>) -> String {
    let node = &recovery.node;
    match applied {
        Some(applied) => {
            format!("writes that {node} has not applied (those after index {applied}) are lost")
        }
        None => format!("{node} does not tell what it has applied; writes that it lacks are lost"),
    }
}

/// What a snapshot does not hold.
fn back_to(survey: &Survey<'_>, snapshot: &SnapshotInfo) -> Vec<String> {
    let (of, last) = (snapshot.revision, survey.last_revision());
    let lost = match last {
        0 => "how many these are is not known: no member has told its revision since this coordinator started".to_owned(),
        last if last <= of => "as far as is known there are none".to_owned(),
        last => format!("{} revisions, of {last} that are known of", last - of),
    };
    let mut warnings = vec![format!("all writes after revision {of} are lost: {lost}")];
    if let MemberList::Known(_) = survey.facts.etcd.list {
        warnings.push(
            "the cluster has its quorum and serves: it goes back although nothing forces it to"
                .to_owned(),
        );
    }
    warnings
}

fn given_up(survey: &Survey<'_>, recovery: &Recovery) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(change) = &survey.facts.change
        && survey.record.active.recovery().is_none()
    {
        warnings.push(format!(
            "the membership change of {} is given up",
            change.node
        ));
    }
    if let Some(leaving) = survey.record.active.removal() {
        warnings.push(format!("the removal of {} is given up", leaving.node));
    }
    for gone in &recovery.gone {
        warnings.push(format!(
            "{gone} must never run again as it was: with others like it, it would serve the old cluster beside the new one"
        ));
    }
    warnings
}
