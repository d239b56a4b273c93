//! Removes the etcd member of a node that the operator is removing, and decides whether its replacement joins first.

use super::restart;
use crate::health;
use crate::model::{
    ChangeKind, DesiredNode, Facts, Inputs, Member, MemberList, MembershipChange,
    MembershipDecision, MembershipStep, NodeName, Removal, StepKind, Time, VoterRemoval,
    WaitReason,
};
use crate::safety::{
    self,
    quorum::{self, Replacement},
};

/// A busy member fails a probe now and then. It is removed before its replacement joins only if no join was possible for this long.
pub const RECOVERS_WITHIN_MS: u64 = 60_000;

/// Takes the lock and removes the node's member, if that is safe now.
pub fn begin(cx: Inputs<'_>, node: &DesiredNode) -> MembershipDecision {
    let facts = cx.facts;
    let Some(member) = facts.member(&node.peer_url) else {
        return MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]);
    };
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, &node.name, cx.now) {
        return MembershipDecision::Wait(vec![wait]);
    }
    let change = MembershipChange::new(ChangeKind::Remove, &node.name, &node.peer_url, cx.now);
    match removal_step(cx, &node.name, member) {
        Ok(step) => MembershipDecision::Begin(change, step),
        Err(blockers) => MembershipDecision::Wait(blockers),
    }
}

/// Continues the removal. If it is no longer requested, the lock is released and the member stays.
pub fn resume(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    let Inputs { facts, desired, .. } = cx;
    let MemberList::Known(members) = &facts.etcd.list else {
        return MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]);
    };
    let Some(member) = members.iter().find(|m| m.peer_url == change.peer_url) else {
        return MembershipDecision::Complete(change.node.clone());
    };

    if !desired.is_being_removed(&change.node)
        || facts.is_given_up(StepKind::RemoveMember, &change.node)
    {
        return MembershipDecision::Release(change.node.clone());
    }
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, &change.node, cx.now) {
        return MembershipDecision::Wait(vec![wait]);
    }
    let restarted =
        restart::is_running_again(facts, desired) || restart::is_starting(facts, &change.node);
    match removal_step(cx, &change.node, member) {
        // The member was restarted and has clients again, so it must be stopped first.
        Ok(_) if restarted && safety::can_stop(members, member) => {
            MembershipDecision::Release(change.node.clone())
        }
        Err(_) if restarted => MembershipDecision::Release(change.node.clone()),
        Ok(step) => MembershipDecision::Continue(step),
        Err(blockers) => release_or_wait(&change.node, blockers),
    }
}

/// An unstarted member or a learner blocks other removals, and removing it needs the lock. Waiting for it with the lock held would
/// deadlock.
pub fn release_or_wait(node: &NodeName, blockers: Vec<WaitReason>) -> MembershipDecision {
    let needs_lock = |it: &WaitReason| {
        matches!(
            it,
            WaitReason::LearnerPresent { .. } | WaitReason::MemberNotStarted { .. }
        )
    };
    match blockers.iter().any(needs_lock) {
        true => MembershipDecision::Release(node.clone()),
        false => MembershipDecision::Wait(blockers),
    }
}

/// The rules are checked before each attempt, since the cluster may have changed while the lock was held.
fn removal_step(
    cx: Inputs<'_>,
    node: &NodeName,
    member: &Member,
) -> Result<MembershipStep, Vec<WaitReason>> {
    let Inputs { facts, desired, .. } = cx;
    let blockers = safety::removal_blockers(facts, member, cx.now);
    if !blockers.is_empty() {
        return Err(blockers);
    }
    let via = health::remover(facts, desired, node);
    let via = via.ok_or_else(|| vec![WaitReason::NoHealthyMember])?;
    let dead = desired.removal().is_some_and(|it| it.dead) && !facts.node(node).connected;
    Ok(MembershipStep::Remove {
        node: node.clone(),
        via,
        member: member.id,
        peer_url: member.peer_url.clone(),
        unstarted: false,
        voter: (!member.learner).then(|| VoterRemoval {
            expected_voters: facts.voter_ids(),
            dead,
        }),
    })
}

/// Whether the replacement joins before or after the old node is removed.
fn replacement_order(
    facts: &Facts,
    removal: &Removal,
    old: &DesiredNode,
    now: Time,
) -> Replacement {
    let known = facts.node(&old.name);
    // A node counts as serving until it is known to be unreachable.
    let awaited = !removal.dead && known.may_reconnect(now);
    if !old.holds_etcd() {
        // A load balancer whose reset has failed is set up again, and may be the only one.
        let has_left = removal.reset || (removal.is_resetting && !old.balancer);
        return match (known.connected || awaited) && !has_left {
            true => Replacement::JoinFirst,
            false => Replacement::RemoveFirst,
        };
    }
    let MemberList::Known(members) = &facts.etcd.list else {
        return Replacement::JoinFirst; // never remove a member without a member list
    };
    let Some(target) = members.iter().find(|it| it.peer_url == old.peer_url) else {
        return Replacement::RemoveFirst; // its member is already gone
    };
    let voters = facts.voters();
    let others = safety::other_live_voters(members, target.id);
    let unstable = facts.etcd.unstable_since;
    let may_recover = !removal.dead
        && !removal.is_irreversible()
        && unstable.is_some_and(|since| now.since(since) < RECOVERS_WITHIN_MS);
    let is_healthy = safety::can_vote(target) || awaited || may_recover;
    quorum::replacement(voters, others, is_healthy)
}

/// The replacement that has yet to join before the removal may go on, if joining first is the safer order.
pub fn awaited_replacement(cx: Inputs<'_>, removal: &Removal) -> Option<NodeName> {
    let Inputs { facts, desired, .. } = cx;
    let replacement = removal
        .replacement
        .as_ref()
        .filter(|it| **it != removal.node)?;
    let old = desired.node(&removal.node)?;
    let new = desired.node(replacement)?;
    let serves = !new.is_server() || health::serves(facts, desired, new) == Some(true);
    if health::joined(facts, new) && serves {
        return None;
    }
    (replacement_order(facts, removal, old, cx.now) == Replacement::JoinFirst)
        .then(|| replacement.clone())
}
