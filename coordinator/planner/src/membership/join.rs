//! Joins a control plane to etcd. It is added as a learner, which does not count for the quorum and can be removed at any time, and is
//! then promoted.
//!
//! ```text
//!   safe? ──> Begin(Join) ─> Add ─> Start ─> Promote ─> Complete      (the lock is released)
//!                              │ the joiner dies or fails permanently
//!                              └──────> Remove ─> Abandon ─> the node is reset and may try again
//! ```

use super::removal::awaited_replacement;
use crate::model::{
    ChangeKind, DesiredNode, DesiredState, Facts, Inputs, Member, MembershipChange,
    MembershipDecision, MembershipStep, NodeName, StepKind, Time, WaitReason,
};
use crate::{health, safety};

/// A joiner that is silent for this long counts as dead. Reports arrive twice a second during an operation, a restarted agent is back
/// within 2 s, and a dead joiner's learner should be gone within 15 s.
pub const JOINER_SILENT_MS: u64 = 8_000;
/// A joiner's etcd that stays down for this long will not recover, since systemd restarts it every second.
pub const JOINER_DOWN_MS: u64 = 30_000;

/// A learner answers no request until it has the whole database. This allows for 8 GiB, the most that etcd recommends, at 5 MB/s.
pub const JOINER_SYNC_MS: u64 = 30 * 60 * 1_000;

/// Begins the join of the first node that is ready. Nodes that are not ready do not delay it.
pub fn begin(cx: Inputs<'_>) -> MembershipDecision {
    let Inputs { facts, desired, .. } = cx;
    let candidates: Vec<&DesiredNode> = desired
        .etcd_members()
        .filter(|node| !desired.is_being_removed(&node.name))
        .filter(|node| facts.member(&node.peer_url).is_none() && facts.failed(&node.name).is_none())
        .collect();
    if candidates.is_empty() {
        return match facts.member_list() {
            Ok(_) => MembershipDecision::Settled,
            Err(wait) => MembershipDecision::Wait(vec![wait]),
        };
    }
    if let Some(removal) = desired.removal()
        && awaited_replacement(cx, removal).is_none()
    {
        return MembershipDecision::Wait(vec![WaitReason::RemovalInProgress(removal.node.clone())]);
    }
    let mut reasons = Vec::new();
    for node in candidates {
        let not_ready = not_ready(facts, node, cx.now);
        if !not_ready.is_empty() {
            reasons.extend(not_ready);
            continue;
        }
        let blockers = safety::addition_blockers(facts, node, cx.now);
        if !blockers.is_empty() {
            return MembershipDecision::Wait(blockers);
        }
        let Some(via) = health::etcd_member(facts, desired) else {
            return MembershipDecision::Wait(vec![WaitReason::NoHealthyMember]);
        };
        let change = MembershipChange::new(ChangeKind::Join, &node.name, &node.peer_url, cx.now);
        let step = add(facts, node, via);
        return MembershipDecision::Begin(change, step);
    }
    MembershipDecision::Wait(reasons)
}

fn not_ready(facts: &Facts, node: &DesiredNode, now: Time) -> Vec<WaitReason> {
    let known = facts.node(&node.name);
    if !known.enrolled {
        return vec![WaitReason::NotEnrolled(node.name.clone())];
    }
    if !known.connected {
        return vec![WaitReason::Offline(node.name.clone())];
    }
    let prepared = known.is_marked(|m| m.prepared && !m.outdated);
    if !prepared || facts.dirty.contains(&node.name) || facts.busy(&node.name) {
        return vec![WaitReason::NotPrepared(node.name.clone())];
    }
    facts
        .backoff(StepKind::AddMember, &node.name, now)
        .into_iter()
        .collect()
}

pub fn resume(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    let members = match cx.facts.member_list() {
        Ok(members) => members,
        Err(wait) => return MembershipDecision::Wait(vec![wait]),
    };
    let dead = failure(cx, change).is_some();
    match members.iter().find(|m| m.peer_url == change.peer_url) {
        None => resume_adding(cx, change, dead),
        Some(member) if member.learner => resume_with_learner(cx, change, member, dead),
        Some(member) => resume_with_voter(cx.desired, change, member),
    }
}

fn resume_adding(cx: Inputs<'_>, change: &MembershipChange, dead: bool) -> MembershipDecision {
    let Inputs { facts, desired, .. } = cx;
    let Some(node) = desired.node(&change.node).filter(|_| !dead) else {
        return MembershipDecision::Abandon(change.node.clone());
    };
    if let Some(wait) = facts.backoff(StepKind::AddMember, &change.node, cx.now) {
        return MembershipDecision::Wait(vec![wait]);
    }
    // Check the rules before each attempt, since the cluster may have changed. Release the lock if they fail: removing the blocker, such
    // as a foreign learner, may need it.
    if !safety::addition_blockers(facts, node, cx.now).is_empty() {
        return MembershipDecision::Release(change.node.clone());
    }
    match health::etcd_member(facts, desired) {
        Some(via) => MembershipDecision::Continue(add(facts, node, via)),
        None => MembershipDecision::Wait(vec![WaitReason::NoHealthyMember]),
    }
}

fn resume_with_learner(
    cx: Inputs<'_>,
    change: &MembershipChange,
    member: &Member,
    dead: bool,
) -> MembershipDecision {
    let Inputs { facts, desired, .. } = cx;
    let Some(via) = health::etcd_member(facts, desired) else {
        return MembershipDecision::Wait(vec![WaitReason::NoHealthyMember]);
    };
    if dead {
        // Retry with backoff but without a limit, because no other node can join until the learner is gone.
        let failure = facts.failure(StepKind::RemoveMember, &change.node);
        if failure.is_some_and(|it| it.retry_at > cx.now) {
            let wait = facts.backoff(StepKind::RemoveMember, &change.node, cx.now);
            return MembershipDecision::Wait(wait.into_iter().collect());
        }
        return MembershipDecision::Continue(remove(&change.node, via, member));
    }
    let node = change.node.clone();
    let running = facts.node(&node).etcd_running.is(&true);
    if !change.started && !running && !member.started() {
        return match facts.backoff(StepKind::StartMember, &node, cx.now) {
            Some(wait) => MembershipDecision::Wait(vec![wait]),
            None => MembershipDecision::Continue(MembershipStep::Start {
                node,
                member: member.id,
            }),
        };
    }
    if let Some(bootstrapping) = health::unfinished_bootstrap(facts, desired) {
        return MembershipDecision::Wait(vec![WaitReason::ApiNotReady(bootstrapping)]);
    }
    match facts.backoff(StepKind::PromoteMember, &node, cx.now) {
        Some(wait) => MembershipDecision::Wait(vec![wait]),
        None => MembershipDecision::Continue(MembershipStep::Promote {
            node,
            via,
            member: member.id,
            peer_url: member.peer_url.clone(),
        }),
    }
}

/// Adopts a join that is not on record, if its node was prepared for this cluster and runs etcd.
pub fn adopt(cx: Inputs<'_>, learner: &Member) -> Option<MembershipDecision> {
    let facts = cx.facts;
    let node = cx.desired.by_peer_url(&learner.peer_url)?;
    let known = facts.node(&node.name);
    let runs = known.connected && known.etcd_running.is(&true);
    let prepared = known.is_marked(|it| it.prepared);
    let held = facts.busy(&node.name) || facts.dirty.contains(&node.name);
    if !runs || !prepared || held || facts.failed(&node.name).is_some() {
        return None;
    }
    let change = MembershipChange {
        started: true,
        ..MembershipChange::new(ChangeKind::Join, &node.name, &node.peer_url, cx.now)
    };
    let next = resume_with_learner(cx, &change, learner, false);
    let MembershipDecision::Continue(step) = next else {
        return Some(next);
    };
    Some(MembershipDecision::Begin(change, step))
}

/// A promoted joiner is never rolled back. Removing a voter is a separate change that the operator must request.
fn resume_with_voter(
    desired: &DesiredState,
    change: &MembershipChange,
    member: &Member,
) -> MembershipDecision {
    // An alarm still stops the next join, and its repair needs this one to end.
    if safety::can_vote(member) || desired.is_being_removed(&change.node) {
        return MembershipDecision::Complete(change.node.clone());
    }
    MembershipDecision::Wait(vec![WaitReason::VoterUnhealthy {
        node: change.node.clone(),
    }])
}

/// Why a join cannot complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinFailure {
    #[error("{0}")]
    Step(String),
    #[error("it is no longer in the cluster file")]
    NotInFile,
    #[error("it stopped reporting during its join")]
    Silent,
    /// Its agent answers but sees no etcd: a crash loop, a new disk, or data that etcd refuses.
    #[error("its etcd was started but has not run for {} s", JOINER_DOWN_MS / 1_000)]
    EtcdDown,
    #[error("its etcd has not received the database within {} minutes", JOINER_SYNC_MS / 60_000)]
    NeverCaughtUp,
    /// A learner can be replaced without risk. A voter would have to be restarted to take the new settings.
    #[error("kubernetes.config has changed since it was prepared")]
    Outdated,
}

pub fn failure(cx: Inputs<'_>, change: &MembershipChange) -> Option<JoinFailure> {
    let facts = cx.facts;
    let steps = [
        StepKind::AddMember,
        StepKind::StartMember,
        StepKind::PromoteMember,
    ];
    let mut failures = steps
        .iter()
        .filter_map(|it| facts.failure(*it, &change.node));
    if let Some(failure) = failures.find(|it| it.is_exhausted()) {
        return Some(JoinFailure::Step(failure.last_error.clone()));
    }
    let known = facts.node(&change.node);
    let member = facts.member(&change.peer_url);
    let ran = change.started || member.is_some_and(Member::started);
    let down = known.etcd_down_since.map(|since| cx.now.since(since));
    let syncing = ran && down.is_none() && known.etcd_running.is(&false);
    if cx.desired.node(&change.node).is_none() {
        Some(JoinFailure::NotInFile)
    } else if known.is_silent(JOINER_SILENT_MS, cx.now) {
        Some(JoinFailure::Silent)
    } else if ran && down.is_some_and(|ms| ms >= JOINER_DOWN_MS) {
        Some(JoinFailure::EtcdDown)
    } else if syncing && cx.now.since(change.since) >= JOINER_SYNC_MS {
        Some(JoinFailure::NeverCaughtUp)
    } else {
        let outdated = known.is_marked(|it| it.outdated);
        outdated.then_some(JoinFailure::Outdated)
    }
}

fn add(facts: &Facts, node: &DesiredNode, via: NodeName) -> MembershipStep {
    MembershipStep::Add {
        node: node.name.clone(),
        via,
        peer_url: node.peer_url.clone(),
        expected_voters: facts.voter_ids(),
    }
}

fn remove(node: &NodeName, via: NodeName, member: &Member) -> MembershipStep {
    MembershipStep::Remove {
        node: node.clone(),
        via,
        member: member.id,
        peer_url: member.peer_url.clone(),
        unstarted: false,
        voter: None,
    }
}
