//! Explains why the membership lock is released before its change is complete, or why a member is dropped. Used for logs only.

use super::join;
use crate::model::{ChangeKind, Inputs, MembershipChange, StepKind, WaitReason};
use crate::safety;

/// Why the change is undone: its member is removed from etcd, or its node is reset.
pub fn undone(cx: Inputs<'_>, change: &MembershipChange) -> String {
    let requested = cx.desired.orphan_removal();
    let requested = requested.is_some_and(|it| it.peer_url == change.peer_url);
    let reason = match change.kind {
        ChangeKind::Join => match join::failure(cx, change) {
            Some(failure) => return failure.to_string(),
            None => "its join was interrupted",
        },
        ChangeKind::Bootstrap => "its disk is empty",
        ChangeKind::RemoveStale if cx.facts.node(&change.node).connected => {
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
pub fn released(cx: Inputs<'_>, change: &MembershipChange) -> String {
    let Inputs { facts, desired, .. } = cx;
    let blockers = if change.kind == ChangeKind::Join {
        let node = desired.node(&change.node);
        node.map(|node| safety::addition_blockers(facts, node, cx.now))
    } else {
        let failure = facts.failure(StepKind::RemoveMember, &change.node);
        if let Some(failure) = failure.filter(|it| it.is_exhausted()) {
            return format!("its removal failed: {}", failure.last_error);
        }
        if change.kind == ChangeKind::Remove && !desired.is_being_removed(&change.node) {
            return "its removal is no longer requested".to_owned();
        }
        let member = facts.member(&change.peer_url);
        member.map(|member| safety::removal_blockers(facts, member, cx.now))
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
