//! Changes of etcd's membership. One lock per cluster ([`Change`]) allows one change at a time, and each step is
//! decided from the current member list.

pub mod bootstrap;
pub mod join;
pub mod orphans;
pub mod reason;
pub mod removal;
pub mod restart;

use crate::model::{Change, ChangeKind, Context, Facts, Intent, Membership, Time, WaitingOn};

/// The next membership decision when no operation requests a change.
pub fn next(facts: &Facts, intent: &Intent, now: Time) -> Membership {
    with_request(Context { facts, intent, now }, None)
}

/// The next membership decision. In order of priority: the change that holds the lock, the bootstrap, the removal of an orphaned member,
/// the operation's `request`, and joins.
pub fn with_request(cx: Context<'_>, request: Option<Membership>) -> Membership {
    let Context { facts, intent, now } = cx;
    if let Some(running) = running(facts) {
        return running;
    }
    if let Some(change) = &facts.change {
        return resume(facts, intent, change, now);
    }
    bootstrap::begin(facts, intent, now)
        .or_else(|| orphans::begin(facts, intent, now))
        .or(request)
        .unwrap_or_else(|| join::begin(facts, intent, now))
}

/// The membership step that has no result yet, if there is one.
pub fn running(facts: &Facts) -> Option<Membership> {
    let run = facts
        .running
        .iter()
        .find(|run| run.kind.properties().changes_membership)?;
    Some(Membership::Underway(run.kind, run.subject.clone()))
}

fn resume(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    match change.kind {
        ChangeKind::Found => bootstrap::resume(facts, intent, change, now),
        ChangeKind::Join => join::resume(facts, intent, change, now),
        ChangeKind::DropGhost => orphans::resume_stale(facts, intent, change, now),
        ChangeKind::DropStray => orphans::resume(facts, intent, change, now),
        ChangeKind::Leave => removal::resume(facts, intent, change, now),
        // The recovery operation decides its own steps, and releases the lock when it ends.
        ChangeKind::Recover => Membership::Wait(vec![WaitingOn::MemberListUnknown]),
    }
}
