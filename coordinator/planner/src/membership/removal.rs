//! Removes the etcd member of a node that the operator is removing, and decides whether its replacement joins first.

use super::restart;
use crate::health;
use crate::model::{
    Change, ChangeKind, Facts, Intent, Leaving, Member, MemberList, Membership, MembershipStep,
    NodeIntent, NodeName, StepKind, Time, VoterRemoval, WaitingOn,
};
use crate::safety::{
    self,
    quorum::{self, Replacement},
};

/// Takes the lock and removes the node's member, if that is safe now.
pub fn begin(facts: &Facts, intent: &Intent, node: &NodeIntent, now: Time) -> Membership {
    let Some(member) = facts.member(&node.peer_url) else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, &node.name, now) {
        return Membership::Wait(vec![wait]);
    }
    let change = Change::new(ChangeKind::Leave, &node.name, &node.peer_url, now);
    match removal_step(facts, intent, &node.name, member, now) {
        Ok(step) => Membership::Begin(change, step),
        Err(against) => Membership::Wait(against),
    }
}

/// Only on the operator's word that stands in the record; without it the slot goes back and the member stays.
pub fn resume(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let MemberList::Known(members) = &facts.etcd.list else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    let Some(member) = members.iter().find(|m| m.peer_url == change.peer_url) else {
        return Membership::Complete(change.node.clone());
    };

    if !intent.is_leaving(&change.node) || facts.is_given_up(StepKind::RemoveMember, &change.node) {
        return Membership::Release(change.node.clone());
    }
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, &change.node, now) {
        return Membership::Wait(vec![wait]);
    }
    let is_back = restart::runs(facts, intent) || restart::starts(facts, &change.node);
    match removal_step(facts, intent, &change.node, member, now) {
        // It has clients again, and is stopped once more first.
        Ok(_) if is_back && safety::can_stop(members, member) => {
            Membership::Release(change.node.clone())
        }
        Err(_) if is_back => Membership::Release(change.node.clone()),
        Ok(step) => Membership::Continue(step),
        Err(against) => release_or_wait(&change.node, against),
    }
}

/// Members that have yet to start keep others from leaving, and go themselves only with the slot: whoever holds that would wait for them
/// without end.
pub fn release_or_wait(node: &NodeName, against: Vec<WaitingOn>) -> Membership {
    let needs_slot = |it: &WaitingOn| {
        matches!(
            it,
            WaitingOn::LearnerPresent { .. } | WaitingOn::MemberNotStarted { .. }
        )
    };
    match against.iter().any(needs_slot) {
        true => Membership::Release(node.clone()),
        false => Membership::Wait(against),
    }
}

/// The slot is ours, but the cluster may have changed since: the rules are asked before each try.
fn removal_step(
    facts: &Facts,
    intent: &Intent,
    node: &NodeName,
    member: &Member,
    now: Time,
) -> Result<MembershipStep, Vec<WaitingOn>> {
    let against = safety::removal_blockers(facts, member, now);
    if !against.is_empty() {
        return Err(against);
    }
    let via = health::etcd_member(facts, intent).filter(|via| via != node);
    let via = via.ok_or_else(|| vec![WaitingOn::NoHealthyMember])?;
    let dead = intent.removal().is_some_and(|it| it.dead) && !facts.node(node).connected;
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
fn replacement_order(facts: &Facts, removal: &Leaving, old: &NodeIntent, now: Time) -> Replacement {
    let known = facts.node(&old.name);
    // Until it is known to be away it counts as serving its clients.
    let awaited = !removal.dead && known.is_awaited(now);
    if !old.member {
        return match known.connected || awaited {
            true => Replacement::JoinFirst,
            false => Replacement::RemoveFirst,
        };
    }
    let MemberList::Known(members) = &facts.etcd.list else {
        return Replacement::JoinFirst; // nothing is removed unseen
    };
    let Some(target) = members.iter().find(|it| it.peer_url == old.peer_url) else {
        return Replacement::RemoveFirst; // it is gone from etcd
    };
    let voters = facts.voters();
    let others = safety::able_others(members, target.id);
    quorum::replacement(voters, others, safety::able(target) || awaited)
}

/// The replacement that has yet to join before the removal may go on, if joining first is the safer order.
pub fn awaited_replacement(
    facts: &Facts,
    intent: &Intent,
    removal: &Leaving,
    now: Time,
) -> Option<NodeName> {
    let replacement = removal
        .successor
        .as_ref()
        .filter(|it| **it != removal.node)?;
    let (old, new) = (intent.node(&removal.node)?, intent.node(replacement)?);
    let serves = !new.member || health::serves(facts, intent, new) == Some(true);
    if health::joined(facts, new) && serves {
        return None;
    }
    (replacement_order(facts, removal, old, now) == Replacement::JoinFirst)
        .then(|| replacement.clone())
}
