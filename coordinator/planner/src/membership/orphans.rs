//! What is part of the cluster and of no node of the file: members that somebody added by hand, Node objects without a machine.
//!
//! | found                                              | what becomes of it                                               |
//! |----------------------------------------------------|------------------------------------------------------------------|
//! | member that never started, learner or voter        | removed after `after_ms`: it holds nothing that others lack; a   |
//! |                                                    | voter while the others keep their quorum without it              |
//! | learner or voter that has started                  | shown: it may hold data, and somebody meant it                   |
//! | learner of a node of the file that runs            | joins: another coordinator has begun that, after the backup that |
//! |                                                    | this one was restored from                                       |
//! | unstarted voter of a node of the file, no etcd     | removed after `after_ms`: it only takes tolerance away           |
//! | runs there                                         |                                                                  |
//! | unstarted learner of a node of the file that is    | removed after `after_ms`: it has neither data nor a vote, and    |
//! | silent                                             | keeps everybody from joining. The node is reset on its return    |
//! | Node object that no kubelet ever wrote             | deleted after `after_ms`: nothing ever ran there                 |
//! | Node object that a kubelet wrote, Ready or not     | shown: what runs on a machine that is silent cannot be seen      |
//! | server of a load balancer that is none of ours     | the configuration is written anew, as for every other difference |
//!
//! On the operator's word ([`Stray`]) any member goes that the others can do without.

use super::join::adopt;
use super::removal::release_or_wait;
use crate::model::{
    Change, ChangeKind, Facts, Intent, Member, MemberList, Membership, MembershipStep, NodeName,
    Skill, StepKind, Time, UNREACHABLE_AFTER_MS, VoterRemoval, WaitingOn,
};
use crate::{health, safety};

/// Until something that nobody of ours made is taken for left over: it may be somebody's `kubeadm join` under way, which pulls images.
pub const AFTER_MS: u64 = 5 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// By itself, once it has been so for this much longer and the others keep their quorum.
    Cleaned { remaining_ms: u64 },
    /// By a person's word only.
    Shown,
}

impl Fate {
    pub fn is_due(self) -> bool {
        self == Fate::Cleaned { remaining_ms: 0 }
    }

    pub fn after(since: Time, intent: &Intent, now: Time) -> Self {
        Fate::Cleaned {
            remaining_ms: intent.orphans_after_ms.saturating_sub(now.since(since)),
        }
    }
}

/// Members of no node of the file, but for one that is being removed.
pub fn members<'a>(facts: &'a Facts, intent: &Intent, now: Time) -> Vec<(&'a Member, Fate)> {
    let strays = facts.members().iter().filter(|member| {
        let change = facts.change.as_ref();
        intent.by_peer_url(&member.peer_url).is_none()
            && change.is_none_or(|change| change.peer_url != member.peer_url)
    });
    let fate = |member: &Member| match member.started() {
        true => Fate::Shown,
        false => Fate::after(member.seen_since, intent, now),
    };
    strays.map(|member| (member, fate(member))).collect()
}

/// In whose name the removal of a member runs that has no node.
pub fn subject(member: u64) -> NodeName {
    NodeName(format!("member-{member:x}"))
}

/// The membership change that one of them is due for. Learners come first: one keeps everybody from joining.
pub fn begin(facts: &Facts, intent: &Intent, now: Time) -> Option<Membership> {
    if let Some(stray) = intent.orphan_removal()
        && let Some(member) = facts.members().iter().find(|it| it.id == stray.member)
    {
        return Some(drop(facts, intent, member, now).unwrap_or_else(Membership::Wait));
    }
    // That of a node that leaves goes with its node.
    let stays = |member: &Member| {
        let node = intent.by_peer_url(&member.peer_url);
        node.is_none_or(|node| !intent.is_leaving(&node.name))
    };
    let mut learners = facts.members().iter().filter(|member| member.learner);
    if let Some(learner) = learners.find(|member| stays(member)) {
        if let Some(join) = adopt(facts, intent, learner, now) {
            return Some(join);
        }
        let mut waits = vec![WaitingOn::LearnerPresent {
            peer_url: learner.peer_url.clone(),
        }];
        if due(facts, intent, learner, now) {
            match drop(facts, intent, learner, now) {
                Ok(begins) => return Some(begins),
                Err(against) => waits.extend(against),
            }
        }
        return Some(Membership::Wait(waits));
    }
    let mut unstarted = facts.members().iter().filter(|member| !member.started());
    let voter = unstarted.find(|member| due(facts, intent, member, now))?;
    drop(facts, intent, voter, now).ok()
}

/// A node of the file is proven dead by its agent, which answers and sees no etcd there; whatever else has an address of its own only
/// by never having started. So is a learner whose node is silent: no record may tell of its join.
fn due(facts: &Facts, intent: &Intent, member: &Member, now: Time) -> bool {
    let Some(node) = intent.by_peer_url(&member.peer_url) else {
        let strays = members(facts, intent, now);
        return strays
            .iter()
            .any(|(it, fate)| it.id == member.id && fate.is_due());
    };
    let known = facts.node(&node.name);
    let old = now.since(member.seen_since) >= intent.orphans_after_ms;
    let prepared_by_us = known.marks.known().is_some_and(|it| it.prepared);
    let dead = known.connected && known.etcd_running.is(&false);
    let silent = known.is_silent(UNREACHABLE_AFTER_MS, now);
    let blank = member.learner && !member.started();
    (dead && member.learner && prepared_by_us) || (old && (dead || (silent && blank)))
}

fn drop(
    facts: &Facts,
    intent: &Intent,
    member: &Member,
    now: Time,
) -> Result<Membership, Vec<WaitingOn>> {
    let node = intent.by_peer_url(&member.peer_url);
    let change = Change {
        kind: match node {
            Some(_) => ChangeKind::DropGhost,
            None => ChangeKind::DropStray,
        },
        node: node.map_or_else(|| subject(member.id), |node| node.name.clone()),
        peer_url: member.peer_url.clone(),
        since: now,
        started: false,
    };
    let step = removal(facts, intent, &change.node, member, now)?;
    Ok(Membership::Begin(change, step))
}

/// Goes on with the removal of a member that has no node. One that has started meanwhile stays, unless the operator gave it up.
pub fn resume(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let node = &change.node;
    let MemberList::Known(members) = &facts.etcd.list else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    let Some(member) = members.iter().find(|it| it.peer_url == change.peer_url) else {
        return Membership::Complete(node.clone());
    };
    if facts.is_given_up(StepKind::RemoveMember, node)
        || (member.started() && !by_word(intent, member))
    {
        return Membership::Release(node.clone());
    }
    match removal(facts, intent, node, member, now) {
        Ok(step) => Membership::Continue(step),
        Err(against) => release_or_wait(node, against),
    }
}

/// Goes on with the removal of what is left of a node of the file.
pub fn resume_stale(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let MemberList::Known(members) = &facts.etcd.list else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    match members.iter().find(|m| m.peer_url == change.peer_url) {
        None => Membership::Abandon(change.node.clone()),
        Some(member) if !member.learner && member.started() => {
            Membership::Complete(change.node.clone())
        }
        // It stays, for a person to look at; the next change of the members need not wait for that.
        Some(_) if facts.is_given_up(StepKind::RemoveMember, &change.node) => {
            Membership::Release(change.node.clone())
        }
        Some(member) => match removal(facts, intent, &change.node, member, now) {
            Ok(step) => Membership::Continue(step),
            Err(against) => release_or_wait(&change.node, against),
        },
    }
}

fn by_word(intent: &Intent, member: &Member) -> bool {
    intent
        .orphan_removal()
        .is_some_and(|it| it.member == member.id)
}

/// The rules are asked before each try.
fn removal(
    facts: &Facts,
    intent: &Intent,
    node: &NodeName,
    member: &Member,
    now: Time,
) -> Result<MembershipStep, Vec<WaitingOn>> {
    if let Some(wait) = facts.backoff(StepKind::RemoveMember, node, now) {
        return Err(vec![wait]);
    }
    let mut against = safety::removal_blockers(facts, member, now);
    // One that leads without an agent of ours: whoever removes it asks it to hand over first.
    against.retain(|it| *it != WaitingOn::LeaderGone);
    if !against.is_empty() {
        return Err(against);
    }
    let via = health::etcd_member(facts, intent).ok_or_else(|| vec![WaitingOn::NoHealthyMember])?;
    // The learner of a dead join may have started.
    let of_nobody = intent.by_peer_url(&member.peer_url).is_none();
    let unstarted = !by_word(intent, member) && (of_nobody || !member.learner);
    let old = facts.too_old(&via, Skill::Unstarted);
    if let Some(old) = old.filter(|_| unstarted) {
        return Err(vec![old]);
    }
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
