//! Changes of etcd's membership. One lock per cluster ([`Change`]) allows one change at a time, and each step is
//! decided from the current member list.

pub mod bootstrap;
pub mod join;
pub mod orphans;
pub mod reason;
pub mod removal;
pub mod restart;

use crate::model::{
    ChangeKind, Context, DesiredState, Facts, MembershipChange, MembershipDecision, Time,
    WaitReason,
};

/// The next membership decision when no operation requests a change.
pub fn next(facts: &Facts, intent: &DesiredState, now: Time) -> MembershipDecision {
    with_request(Context { facts, intent, now }, None)
}

/// The next membership decision. In order of priority: the change that holds the lock, the bootstrap, the removal of an orphaned member,
/// the operation's `request`, and joins.
pub fn with_request(cx: Context<'_>, request: Option<MembershipDecision>) -> MembershipDecision {
    let Context { facts, intent, now } = cx;
    if let Some(running) = running(facts) {
        return running;
    }
    if let Some(change) = &facts.membership_lock {
        return resume(facts, intent, change, now);
    }
    bootstrap::begin(facts, intent, now)
        .or_else(|| orphans::begin(facts, intent, now))
        .or(request)
        .unwrap_or_else(|| join::begin(facts, intent, now))
}

/// The membership step that has no result yet, if there is one.
pub fn running(facts: &Facts) -> Option<MembershipDecision> {
    let run = facts
        .running
        .iter()
        .find(|run| run.kind.properties().changes_membership)?;
    Some(MembershipDecision::Running(run.kind, run.subject.clone()))
}

fn resume(
    facts: &Facts,
    intent: &DesiredState,
    change: &MembershipChange,
    now: Time,
) -> MembershipDecision {
    match change.kind {
        ChangeKind::Bootstrap => bootstrap::resume(facts, intent, change, now),
        ChangeKind::Join => join::resume(facts, intent, change, now),
        ChangeKind::RemoveStale => orphans::resume_stale(facts, intent, change, now),
        ChangeKind::RemoveOrphan => orphans::resume(facts, intent, change, now),
        ChangeKind::Remove => removal::resume(facts, intent, change, now),
        // The recovery operation decides its own steps, and releases the lock when it ends.
        ChangeKind::Recover => MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]),
    }
}
