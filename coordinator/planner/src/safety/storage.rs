//! The storage check. Storage with a quorum of its own must agree before a node is taken down or given up. The cluster file names the
//! check; the planner only sees its verdict, and treats no answer as a refusal.

#[cfg(test)]
mod tests;

use crate::health;
use crate::model::{
    Decision, Facts, Inputs, NodeName, Step, StepKind, StoragePurpose, StorageVerdict, WaitReason,
};

/// How long an approval is valid. The next step starts within seconds, but a drain may take minutes, after which the check is repeated.
const APPROVAL_VALID_MS: u64 = 30_000;
/// The delay before a failed check is repeated. Storage takes minutes to heal.
const RECHECK_AFTER_MS: u64 = 10_000;
/// How long a drained node waits for the check. The storage may need the evicted pods to recover.
const DRAINED_WAIT_MS: u64 = 300_000;

/// What must happen before `node` may be taken down: running the check, or waiting for it. `None` if it may be taken down now.
pub fn check(cx: Inputs<'_>, node: &NodeName, purpose: StoragePurpose) -> Option<Decision> {
    let Inputs { facts, desired, .. } = cx;
    if !desired.storage {
        return None;
    }
    let answer = facts
        .storage
        .as_ref()
        .filter(|it| &it.node == node && it.purpose == purpose);
    let age = answer.map_or(u64::MAX, |it| cx.now.since(it.at));
    let verdict = answer.map(|check| check.verdict.clone());
    let name = node.clone();
    let due = verdict == Some(StorageVerdict::Approved) || age >= RECHECK_AFTER_MS;
    let wait = match verdict {
        Some(StorageVerdict::Approved) if age < APPROVAL_VALID_MS => return None,
        Some(StorageVerdict::Approved) | None => WaitReason::StorageCheckPending(name),
        Some(StorageVerdict::Refused(detail)) => {
            WaitReason::StorageUnhealthy { node: name, detail }
        }
        Some(StorageVerdict::Unanswered(detail)) => {
            WaitReason::StorageUnanswered { node: name, detail }
        }
    };
    let mut decision = Decision::wait([wait]);
    if !due || facts.is_running(StepKind::CheckStorage, node) || runs(facts, StepKind::TidyCeph) {
        return Some(decision);
    }
    // The node runs its own check only if no other control plane can.
    let usable = desired
        .control_planes()
        .filter(|it| health::is_usable(facts, desired, it));
    match usable.min_by_key(|it| &it.name == node) {
        Some(via) => decision.steps.push(Step::CheckStorage {
            node: node.clone(),
            via: via.name.clone(),
            purpose,
        }),
        None => decision.waits = vec![WaitReason::NoReadyControlPlane],
    }
    Some(decision)
}

/// The idle node that the check has held up for longer than a drained one may wait, and the check's reason.
pub fn lasting_refusal(facts: &Facts) -> Option<(&NodeName, &str)> {
    let check = facts.storage.as_ref()?;
    let (StorageVerdict::Refused(reason) | StorageVerdict::Unanswered(reason)) = &check.verdict
    else {
        return None;
    };
    (!facts.busy(&check.node) && check.at.since(check.since) >= DRAINED_WAIT_MS)
        .then_some((&check.node, reason.as_str()))
}

/// The step that cleans up after checks.
pub fn tidy(cx: Inputs<'_>) -> Option<Step> {
    let step = Step::TidyCeph {
        via: cx.facts.untidy_ceph.clone()?,
    };
    let waits = cx
        .facts
        .backoff(step.kind(), step.subject(), cx.now)
        .is_some();
    (!waits && !runs(cx.facts, StepKind::TidyCeph) && !runs(cx.facts, StepKind::CheckStorage))
        .then_some(step)
}

/// The check and the tidying write the same record in Ceph, so they never overlap.
fn runs(facts: &Facts, kind: StepKind) -> bool {
    facts.running.iter().any(|it| it.kind == kind)
}
