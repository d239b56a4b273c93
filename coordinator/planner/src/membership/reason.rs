//! Explains why the membership lock is released before its change is complete, or why a member is dropped. Used for logs only.

use super::join;
use crate::model::{ChangeKind, DesiredState, Facts, MembershipChange, StepKind, Time, WaitReason};
use crate::safety;

/// Why the change is undone: its member is removed from etcd, or its node is reset.
pub fn undone(
    facts: &Facts,
    desired: &DesiredState,
    change: &MembershipChange,
    now: Time,
) -> String {
    let requested = desired.orphan_removal();
    let requested = requested.is_some_and(|it| it.peer_url == change.peer_url);
    let reason = match change.kind {
        ChangeKind::Join => match join::failure(facts, desired, change, now) {
            Some(failure) => return failure.to_string(),
            None => "its join was interrupted",
        },
        ChangeKind::Bootstrap => "its disk is empty",
        ChangeKind::RemoveStale if facts.node(&change.node).connected => {
            "no join was under way for its member, and no etcd runs on the node"
        }
        ChangeKind::RemoveStale => "its member never started, and its agent is not connected",
        ChangeKind::RemoveOrphan if !requested => {
            "the member never started and belongs to no node of the cluster file"
        }
        ChangeKind::RemoveOrphan | ChangeKind::Remove | ChangeKind::Recover => {
            "an operator requested it"
        }
    };
    reason.to_owned()
}

/// Why the lock is released with the members unchanged.
pub fn released(
    facts: &Facts,
    desired: &DesiredState,
    change: &MembershipChange,
    now: Time,
) -> String {
    let blockers = if change.kind == ChangeKind::Join {
        let node = desired.node(&change.node);
        node.map(|node| safety::addition_blockers(facts, node, now))
    } else {
        let failure = facts.failure(StepKind::RemoveMember, &change.node);
        if let Some(failure) = failure.filter(|it| it.is_exhausted()) {
            return format!("its removal failed: {}", failure.last_error);
        }
        if change.kind == ChangeKind::Remove && !desired.is_being_removed(&change.node) {
            return "its removal is no longer requested".to_owned();
        }
        let member = facts.member(&change.peer_url);
        member.map(|member| safety::removal_blockers(facts, member, now))
    };
    let blockers: Vec<String> = blockers
        .iter()
        .flatten()
        .map(WaitReason::to_string)
        .collect();
    match blockers.is_empty() {
        true => "its member has started in the meantime".to_owned(),
        false => blockers.join("; "),
    }
}
