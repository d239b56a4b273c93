//! Validates a request for a recovery, and starts or resumes the recovery.

use super::new_address;
use super::precheck::{self, Survey, not_a_member};
use crate::execute::query;
use crate::observe::{facts_from, pace};
use crate::operations::admission::{self, Admission};
use crate::operations::refusals;
use crate::shared::Shared;
use quorate_state::updates;
use quorate_state::{ClusterRecord, MembershipLockRecord, OperationKind, desired};
use quorate_store::{Entry, Key, Revision, Transaction};

use quorate_planner::model::{
    ActiveOperation, ChangeKind, Facts, Formation, MemberList, MembershipChange, NodeName, Recovery,
};

use quorate_proto::v1::*;
use std::collections::BTreeSet;

/// The CLI waits three minutes for the answer.
const VERIFY_SECONDS: u32 = 150;

/// The result of evaluating a recovery request.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    /// The revision of the membership lock, which the recovery takes over.
    pub lock_revision: Option<Revision>,
    /// `None` if the request is refused.
    pub recovery: Option<Recovery>,
    /// The warnings, the refusals, and what is known about the data.
    pub plan: PlanRecoveryResponse,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &RecoveryRequest,
) -> Result<ApplyResponse, Problem> {
    let mut proposal = evaluate(admission, request)?;
    let mut verified = BTreeSet::new();
    // The plan of a resumed recovery has no snapshot.
    while let (Some(recovery), Some(snapshot)) = (&proposal.recovery, &proposal.plan.snapshot)
        && verified.insert(recovery.node.clone())
    {
        let record = &proposal.entry.value;
        verify(admission.shared, record, &recovery.node.0, &snapshot.id).await?;
        // The cluster may have changed meanwhile, and with it the source.
        proposal = evaluate(admission, request)?;
    }
    let record = proposal.entry.value;
    let Some(recovery) = proposal.recovery else {
        return Err(refusals::combine(proposal.plan.refusals));
    };
    if let Some(operation) = &record.operation
        && record.active.recovery() == Some(&recovery)
    {
        return Ok(admission::running(operation.clone()));
    }
    let node = &recovery.node;
    let source = record.spec.node(&node.0);
    let source = source.ok_or_else(|| not_a_member(&record.name, node))?;
    let now = admission.shared.now();
    let change = MembershipChange::new(ChangeKind::Recover, node, &source.peer_url(), now);
    let lock = MembershipLockRecord { change };
    let key = Key::membership_lock(&record.name);
    let transaction = match proposal.lock_revision {
        None => Transaction::new().absent(key.clone()),
        Some(revision) => Transaction::new().unchanged(key.clone(), revision),
    };
    let detail = format!(
        "{}: from {node}, without {:?}",
        record.name, request.without
    );
    let transaction = transaction.audit(admission.caller, "quorum-given-up", detail);
    let transaction = transaction.put(key, &lock);
    let mut updated = record;
    // This replaces a removal, whose node is now either a survivor or lost.
    updated.active.set(ActiveOperation::Recovery(recovery));
    // No node may ever bootstrap the cluster again.
    updated.formation.reach(Formation::Formed);
    let kind = OperationKind::Recover;
    let revision = Some(proposal.entry.revision);
    admission.begin(kind, updated, revision, transaction).await
}

/// Checks the file, the tool and the disk space first, because an admitted recovery stops the members and freezes pods, and cannot be cancelled.
async fn verify(
    shared: &Shared,
    record: &ClusterRecord,
    node: &str,
    snapshot: &str,
) -> Result<(), Problem> {
    let action = order::Action::VerifySnapshot(VerifySnapshot {
        snapshot: snapshot.to_owned(),
        for_recovery: true,
    });
    let result = query::ask(shared, record, node, VERIFY_SECONDS, action).await;
    result.map(drop).map_err(|problem| Problem {
        what: format!("the recovery from {node} has not started: {}", problem.what),
        next: format!(
            "{}\nto use another member's copy, add --from-member NODE",
            problem.next
        ),
        ..problem
    })
}

pub fn evaluate(admission: &Admission<'_>, request: &RecoveryRequest) -> Result<Proposal, Problem> {
    crate::operations::refusals::ensure_ordinary(&request.cluster)?;
    let shared = admission.shared;
    let entry = shared.cluster_entry(&request.cluster)?;
    // Read first, so that a concurrent change makes the transaction fail.
    let lock_revision = shared
        .store
        .revision_of(&Key::membership_lock(&request.cluster));
    let record = &entry.value;
    let desired = desired::desired_state(record);
    let now = shared.now();
    let mut agents = shared.agents_of(record);
    // A session stays open for half a minute after its machine loses power.
    pace::disconnect_silent(&mut agents, &desired, now);
    let facts = facts_from(shared, record, &desired, &agents, now)?;
    let without: BTreeSet<NodeName> = request.without.iter().cloned().map(NodeName).collect();
    if let Some(recovery) = resumed(record, request, &facts, &without) {
        let plan = PlanRecoveryResponse {
            warnings: vec!["this resumes a recovery that has already started".to_owned()],
            ..Default::default()
        };
        let recovery = Some(recovery);
        return Ok(Proposal {
            entry,
            lock_revision,
            recovery,
            plan,
        });
    }
    let mut refusals: Vec<Problem> = conflict(admission, record, &facts).into_iter().collect();
    if !request.address.is_empty() {
        if let (Some(ActiveOperation::Shutdown(_)), [stopped]) =
            (record.active.current(), &mut refusals[..])
        {
            stopped.next += "\nthe start cannot end without the address, so add --no-wait, and then repeat this command";
        }
        refusals::ensure_none(refusals)?;
        let (recovery, value) = new_address::propose(shared, record, &request.address)?;
        return Ok(Proposal {
            plan: PlanRecoveryResponse {
                warnings: new_address::warnings(record, &recovery),
                ..Default::default()
            },
            entry: Entry { value, ..entry },
            lock_revision,
            recovery: Some(recovery),
        });
    }
    let survey = precheck::survey(shared, record, &facts, &without, request);
    if refusals.is_empty() {
        refusals = survey.refusals();
    }
    let source = survey.source().filter(|_| refusals.is_empty());
    let snapshot = source.and_then(|it| it.snapshot(&request.snapshot).cloned());
    let recovery = source.map(|source| Recovery {
        id: shared.new_id().to_string(),
        node: NodeName(source.name.clone()),
        snapshot: snapshot.as_ref().map(|it| it.id.clone()),
        // The recovery that this one replaces may not have reached the node's files.
        previous_address: (record.active.recovery()).and_then(|it| it.previous_address.clone()),
        lost: disconnected(&facts, &without),
        lost_when_silent: &without - &disconnected(&facts, &without),
        ..Recovery::default()
    });
    let applied = source.and_then(|it| it.applied);
    let mut warnings = Vec::new();
    if let Some(recovery) = &recovery {
        warnings = match &snapshot {
            Some(snapshot) => snapshot_warnings(&survey, snapshot),
            None => vec![lost_writes_warning(recovery, applied)],
        };
        warnings.extend(side_effect_warnings(&survey, recovery));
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
        lock_revision,
        recovery,
        plan,
    })
}

/// Only these machines in `--without` are removed. One that is still connected joins again.
fn disconnected(facts: &Facts, without: &BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    let nodes = without.iter().filter(|it| !facts.node(it).connected);
    nodes.cloned().collect()
}

/// Returns the active recovery if the request resumes it, with any further machines that are declared lost. A different source starts
/// a new recovery, unless the single-member cluster already exists.
fn resumed(
    record: &ClusterRecord,
    request: &RecoveryRequest,
    facts: &Facts,
    without: &BTreeSet<NodeName>,
) -> Option<Recovery> {
    let recovery = record.active.recovery().cloned()?;
    let same_member = request.from_member.is_empty() || request.from_member == recovery.node.0;
    let same_snapshot =
        request.snapshot.is_empty() || recovery.snapshot.as_ref() == Some(&request.snapshot);
    let source_lost = without.contains(&recovery.node);
    let has_moved_again = (record.spec.node(&recovery.node.0))
        .is_some_and(|node| !["", &node.config.address].contains(&request.address.as_str()));
    if has_moved_again || !recovery.forced && (!same_member || !same_snapshot || source_lost) {
        return None;
    }
    let mut declared_lost = without.clone();
    declared_lost.remove(&recovery.node);
    declared_lost.retain(|it| record.spec.node(&it.0).is_some());
    let gone = &recovery.lost | &disconnected(facts, &declared_lost);
    Some(Recovery {
        lost_when_silent: &recovery.lost_when_silent | &(&declared_lost - &gone),
        lost: gone,
        ..recovery
    })
}

/// A recovery abandons the operations that need a quorum: a join, a removal or a certificate update. An endpoint rotation must be
/// rolled back first.
fn conflict(admission: &Admission<'_>, record: &ClusterRecord, facts: &Facts) -> Option<Problem> {
    let name = &record.name;
    let bootstrapping =
        facts.membership_lock.as_ref().map(|it| it.kind) == Some(ChangeKind::Bootstrap);
    if bootstrapping || record.bootstrap_node.is_none() {
        return Some(refusals::not_bootstrapped(name));
    }
    let active = (admission.current)(record).filter(|it| !it.yields_to_recovery())?;
    active.conflict(record)
}

fn lost_writes_warning(recovery: &Recovery, applied: Option<u64>) -> String {
    let node = &recovery.node;
    match applied {
        Some(applied) => {
            format!("writes that {node} has not applied (those after index {applied}) are lost")
        }
        None => format!(
            "{node} does not report its applied index; writes that it has not applied are lost"
        ),
    }
}

/// Warns about the writes that the snapshot does not contain.
fn snapshot_warnings(survey: &Survey<'_>, snapshot: &SnapshotInfo) -> Vec<String> {
    let restored = snapshot.revision;
    let last = survey.last_revision();
    let lost = match last {
        0 => "their number is unknown, because no member has reported its revision since this coordinator started".to_owned(),
        last if last <= restored => "none are known".to_owned(),
        last if last - restored == 1 => format!("only revision {last} is known"),
        last => format!("{} revisions, up to the last known revision {last}", last - restored),
    };
    let mut warnings = vec![format!(
        "all writes after revision {restored} are lost: {lost}"
    )];
    if let MemberList::Known(_) = survey.facts.etcd.list {
        warnings.push(
            "the cluster has quorum and is serving; restoring the snapshot discards its current data"
                .to_owned(),
        );
    }
    if survey.record.spec.has_kubernetes() {
        warnings.push(match survey.record.isolation.fence_ms {
            0 => "fencing is off, so a stateful pod that has moved since the snapshot can run on two nodes for a while: stop such pods first",
            _ => "the pods that must not run twice are frozen until the restored API serves, and killed if the snapshot does not have them",
        }.to_owned());
        if survey.record.spec.local_volumes.is_some() {
            warnings.push("a volume that was created, moved or restored since the snapshot returns to its earlier directory or to none; the newer data stays on its node, and quorate volume list names it".to_owned());
        }
        warnings.push("if the endpoint or loadBalancer.nodeLocal has changed since the snapshot, run quorate endpoint repair afterwards".to_owned());
    }
    warnings
}

fn side_effect_warnings(survey: &Survey<'_>, recovery: &Recovery) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(change) = &survey.facts.membership_lock
        && survey.record.active.recovery().is_none()
    {
        warnings.push(format!(
            "the membership change of {} is abandoned",
            change.node
        ));
    }
    if survey.record.spec.has_external_etcd() {
        warnings.push("all API servers are stopped until etcd serves again".to_owned());
        if recovery.snapshot.is_some() {
            warnings.push("an etcd that cannot bump the revision, such as Debian 12's, leaves workers and pods with outdated watches: restart them afterwards with quorate cluster stop and quorate cluster start".to_owned());
        }
    }
    if updates::desired(survey.record).is_halted() {
        warnings.push("the last apply ended early, and the members that join again take its version and settings".to_owned());
    }
    let spec = &survey.record.spec;
    let others_rejoin = spec.etcd_members().count() > recovery.lost.len() + 1;
    if others_rejoin && spec.has_kubernetes() && !spec.has_external_etcd() {
        warnings.push("a control plane that cannot rejoin as it is, for example during an update or a key rotation, is reset, which ends its pods".to_owned());
    }
    if let Some(removal) = survey.record.active.removal() {
        warnings.push(format!("the removal of {} is abandoned", removal.node));
    }
    if spec.local_volumes.is_some() && !recovery.lost.is_empty() {
        warnings.push("the volumes on the lost machines leave the cluster with them, and quorate volume list names them afterwards".to_owned());
    }
    for node in &recovery.lost {
        warnings.push(format!(
            "{node} must never start again with its old data: with other lost members, it could serve the old cluster beside the new one"
        ));
    }
    warnings
}
