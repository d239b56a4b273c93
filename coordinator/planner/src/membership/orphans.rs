//! Removes etcd members that belong to no node of the cluster file, or that an interrupted join left behind.
//!
//! | member                                        | action                                                                          |
//! |-----------------------------------------------|---------------------------------------------------------------------------------|
//! | orphan that never started                     | removed after the delay, if the others keep their quorum; it holds no data      |
//! | orphan that has started                       | only reported; it may hold data, and somebody added it on purpose               |
//! | learner of a listed node that runs etcd       | adopted; its join began after the backup that the coordinator was restored from |
//! | unstarted voter of a listed node without etcd | removed after the delay; it only reduces the fault tolerance                    |
//! | unstarted learner of a silent listed node     | removed after the delay; it blocks all joins. The node is reset on its return   |
//!
//! At the operator's request ([`OrphanRemoval`](crate::model::OrphanRemoval)) any orphan is removed that the quorum does not need.

use super::join::adopt;
use super::removal::release_or_wait;
use crate::model::{
    ChangeKind, DesiredState, Facts, Inputs, Member, MemberList, MembershipChange,
    MembershipDecision, MembershipStep, NodeName, StepKind, Time, UNREACHABLE_AFTER_MS,
    VoterRemoval, WaitReason,
};
use crate::{health, safety};

/// The default delay before an orphan is removed. It may belong to a manual `kubeadm join` that is still pulling images.
pub const DEFAULT_DELAY_MS: u64 = 5 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// It is removed automatically after this time, if the others keep their quorum.
    Removed { remaining_ms: u64 },
    /// It is reported, and removed only at the operator's request.
    Reported,
}

impl Disposition {
    pub fn is_due(self) -> bool {
        self == Disposition::Removed { remaining_ms: 0 }
    }

    pub fn after(since: Time, desired: &DesiredState, now: Time) -> Self {
        Disposition::Removed {
            remaining_ms: desired.orphans_after_ms.saturating_sub(now.since(since)),
        }
    }
}

/// The orphaned members and what happens to each, except one that is being removed.
pub fn members<'a>(
    facts: &'a Facts,
    desired: &DesiredState,
    now: Time,
) -> Vec<(&'a Member, Disposition)> {
    let orphans = facts.members().iter().filter(|member| {
        let change = facts.membership_lock.as_ref();
        desired.by_peer_url(&member.peer_url).is_none()
            && change.is_none_or(|change| change.peer_url != member.peer_url)
    });
    let fate = |member: &Member| match member.started() {
        true => Disposition::Reported,
        false => Disposition::after(member.seen_since, desired, now),
    };
    orphans.map(|member| (member, fate(member))).collect()
}

/// The name that stands in for a node in the removal of an orphaned member.
pub fn subject(member: u64) -> NodeName {
    NodeName(format!("member-{member:x}"))
}

/// The change that an orphaned or stale member is due for. Learners go first, because a learner blocks all joins.
pub fn begin(cx: Inputs<'_>) -> Option<MembershipDecision> {
    let Inputs { facts, desired, .. } = cx;
    if let Some(orphan) = desired.orphan_removal()
        && let Some(member) = facts.members().iter().find(|it| it.id == orphan.member)
    {
        return Some(begin_removal(cx, member).unwrap_or_else(MembershipDecision::Wait));
    }
    // The learner of a node that is being removed is left to that removal.
    let stays = |member: &Member| {
        let node = desired.by_peer_url(&member.peer_url);
        node.is_none_or(|node| !desired.is_being_removed(&node.name))
    };
    let mut learners = facts.members().iter().filter(|member| member.learner);
    if let Some(learner) = learners.find(|member| stays(member)) {
        if let Some(join) = adopt(cx, learner) {
            return Some(join);
        }
        let mut waits = vec![WaitReason::LearnerPresent {
            peer_url: learner.peer_url.clone(),
        }];
        if is_due(cx, learner) {
            match begin_removal(cx, learner) {
                Ok(begins) => return Some(begins),
                Err(blockers) => waits.extend(blockers),
            }
        }
        return Some(MembershipDecision::Wait(waits));
    }
    let mut unstarted = facts.members().iter().filter(|member| !member.started());
    let voter = unstarted.find(|member| is_due(cx, member))?;
    begin_removal(cx, voter).ok()
}

/// Whether the member may be removed automatically. A listed node's member is dead if its agent is connected and sees no etcd. An orphan
/// is dead only if it never started, and so is the learner of a silent node, whose join may not be on record.
fn is_due(cx: Inputs<'_>, member: &Member) -> bool {
    let Inputs { facts, desired, .. } = cx;
    let Some(node) = desired.by_peer_url(&member.peer_url) else {
        let orphans = members(facts, desired, cx.now);
        return orphans
            .iter()
            .any(|(it, fate)| it.id == member.id && fate.is_due());
    };
    let known = facts.node(&node.name);
    let old = cx.now.since(member.seen_since) >= desired.orphans_after_ms;
    let prepared_by_us = known.is_marked(|it| it.prepared);
    let dead = known.connected && known.etcd_running.is(&false);
    let silent = known.is_silent(UNREACHABLE_AFTER_MS, cx.now);
    let empty = member.learner && !member.started();
    (dead && member.learner && prepared_by_us) || (old && (dead || (silent && empty)))
}

fn begin_removal(cx: Inputs<'_>, member: &Member) -> Result<MembershipDecision, Vec<WaitReason>> {
    let node = cx.desired.by_peer_url(&member.peer_url);
    let (kind, name) = match node {
        Some(node) => (ChangeKind::RemoveStale, node.name.clone()),
        None => (ChangeKind::RemoveOrphan, subject(member.id)),
    };
    let change = MembershipChange::new(kind, &name, &member.peer_url, cx.now);
    let step = removal_step(cx, &change.node, member)?;
    Ok(MembershipDecision::Begin(change, step))
}

/// Continues the removal of an orphan. One that has started meanwhile stays, unless the operator requested its removal.
pub fn resume(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    let facts = cx.facts;
    let node = &change.node;
    let MemberList::Known(members) = &facts.etcd.list else {
        return MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]);
    };
    let Some(member) = members.iter().find(|it| it.peer_url == change.peer_url) else {
        return MembershipDecision::Complete(node.clone());
    };
    if facts.is_given_up(StepKind::RemoveMember, node)
        || (member.started() && !is_requested(cx.desired, member))
    {
        return MembershipDecision::Release(node.clone());
    }
    match removal_step(cx, node, member) {
        Ok(step) => MembershipDecision::Continue(step),
        Err(blockers) => release_or_wait(node, blockers),
    }
}

/// Continues the removal of a listed node's stale member.
pub fn resume_stale(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    let facts = cx.facts;
    let MemberList::Known(members) = &facts.etcd.list else {
        return MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]);
    };
    match members.iter().find(|m| m.peer_url == change.peer_url) {
        None => MembershipDecision::Abandon(change.node.clone()),
        Some(member) if !member.learner && member.started() => {
            MembershipDecision::Complete(change.node.clone())
        }
        // Leave the member for the operator to investigate, and let other membership changes proceed.
        Some(_) if facts.is_given_up(StepKind::RemoveMember, &change.node) => {
            MembershipDecision::Release(change.node.clone())
        }
        Some(member) => match removal_step(cx, &change.node, member) {
            Ok(step) => MembershipDecision::Continue(step),
            Err(blockers) => release_or_wait(&change.node, blockers),
        },
    }
}

fn is_requested(desired: &DesiredState, member: &Member) -> bool {
    desired
        .orphan_removal()
        .is_some_and(|it| it.member == member.id)
}

/// The rules are checked before each attempt.
fn removal_step(
    cx: Inputs<'_>,
    node: &NodeName,
    member: &Member,
) -> Result<MembershipStep, Vec<WaitReason>> {
    let Inputs { facts, desired, .. } = cx;
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, node, cx.now) {
        return Err(vec![wait]);
    }
    let mut blockers = safety::removal_blockers(facts, member, cx.now);
    // An orphan that leads has no agent, so the agent that removes it transfers the leadership first.
    blockers.retain(|it| *it != WaitReason::LeaderGone);
    if !blockers.is_empty() {
        return Err(blockers);
    }
    let via =
        health::etcd_member(facts, desired).ok_or_else(|| vec![WaitReason::NoHealthyMember])?;
    // The learner of a failed join may have started.
    let orphaned = desired.by_peer_url(&member.peer_url).is_none();
    let unstarted = !is_requested(desired, member) && (orphaned || !member.learner);
    Ok(MembershipStep::Remove {
        node: node.clone(),
        via,
        member: member.id,
        peer_url: member.peer_url.clone(),
        unstarted,
        voter: (!member.learner).then(|| VoterRemoval {
            expected_voters: facts.voter_ids(),
            dead: false,
        }),
    })
}

#[cfg(test)]
mod tests;
