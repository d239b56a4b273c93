//! Changes of etcd's membership. One lock per cluster ([`MembershipChange`]) allows one change at a time, and each step is
//! decided from the current member list.

pub mod bootstrap;
pub mod join;
pub mod orphans;
pub mod reason;
pub mod removal;
pub mod restart;

use crate::model::{
    ChangeKind, DesiredState, Facts, Inputs, MembershipChange, MembershipDecision, Time, WaitReason,
};

/// The next membership decision when no operation requests a change.
pub fn next(facts: &Facts, desired: &DesiredState, now: Time) -> MembershipDecision {
    with_request(Inputs::new(facts, desired, now), None)
}

/// The next membership decision. In order of priority: the change that holds the lock, the bootstrap, the removal of an orphaned member,
/// the operation's `request`, and joins.
pub fn with_request(cx: Inputs<'_>, request: Option<MembershipDecision>) -> MembershipDecision {
    let facts = cx.facts;
    if let Some(running) = running(facts) {
        return running;
    }
    if let Some(change) = &facts.membership_lock {
        return resume(cx, change);
    }
    bootstrap::begin(cx)
        .or_else(|| orphans::begin(cx))
        .or(request)
        .unwrap_or_else(|| join::begin(cx))
}

/// The membership step that has no result yet, if there is one.
pub fn running(facts: &Facts) -> Option<MembershipDecision> {
    let run = facts
        .running
        .iter()
        .find(|run| run.kind.properties().changes_membership)?;
    Some(MembershipDecision::Running(run.kind, run.subject.clone()))
}

fn resume(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    match change.kind {
        ChangeKind::Bootstrap => bootstrap::resume(cx, change),
        ChangeKind::Join => join::resume(cx, change),
        ChangeKind::RemoveStale => orphans::resume_stale(cx, change),
        ChangeKind::RemoveOrphan => orphans::resume(cx, change),
        ChangeKind::Remove => removal::resume(cx, change),
        // The recovery operation decides its own steps, and releases the lock when it ends.
        ChangeKind::Recover => MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]),
    }
}
