//! A member joins the cluster: first as a learner, which counts for no quorum and can be taken back at any time, then with a vote.
//!
//! ```text
//!   safe? ──> Begin(Join) ─> Add ─> Start ─> Promote ─> Complete      (slot given back)
//!                              │ the joiner dies or fails for good
//!                              └──────> Remove ─> Abandon ─> node is reset, may be tried again
//! ```

use super::removal::awaited_replacement;
use crate::model::{
    Change, ChangeKind, Facts, Intent, Member, Membership, MembershipStep, NodeIntent, NodeName,
    StepKind, Time, WaitingOn,
};
use crate::{health, safety};
use std::fmt;

/// Silence after which a joiner that holds the slot counts as dead: reports come twice a second while work is under way, an
/// agent that was restarted is back within 2 s, and a dead joiner's learner is to be gone within 15 s.
pub const JOINER_SILENT_MS: u64 = 8_000;
/// A joiner whose etcd was started and does not run for this long will not run by itself: systemd starts it again every second.
pub const JOINER_DOWN_MS: u64 = 30_000;

/// A learner answers nobody before it has the whole database. The largest that etcd recommends, 8 GiB, comes in that time at 5 MB/s.
pub const JOINER_SYNC_MS: u64 = 30 * 60 * 1_000;

/// The first node that is ready to join does; the others of the file don't hold it up.
pub fn begin(facts: &Facts, intent: &Intent, now: Time) -> Membership {
    let candidates: Vec<&NodeIntent> = intent
        .members()
        .filter(|node| !intent.is_leaving(&node.name))
        .filter(|node| facts.member(&node.peer_url).is_none() && facts.failed(&node.name).is_none())
        .collect();
    if candidates.is_empty() {
        return match facts.member_list() {
            Ok(_) => Membership::Settled,
            Err(wait) => Membership::Wait(vec![wait]),
        };
    }
    if let Some(removal) = intent.removal()
        && awaited_replacement(facts, intent, removal, now).is_none()
    {
        return Membership::Wait(vec![WaitingOn::RemovalInProgress(removal.node.clone())]);
    }
    let mut reasons = Vec::new();
    for node in candidates {
        let not_ready = not_ready(facts, node, now);
        if !not_ready.is_empty() {
            reasons.extend(not_ready);
            continue;
        }
        let against = safety::addition_blockers(facts, node, now);
        if !against.is_empty() {
            return Membership::Wait(against);
        }
        let Some(via) = health::etcd_member(facts, intent) else {
            return Membership::Wait(vec![WaitingOn::NoHealthyMember]);
        };
        let change = Change::new(ChangeKind::Join, &node.name, &node.peer_url, now);
        let step = add(facts, node, via);
        return Membership::Begin(change, step);
    }
    Membership::Wait(reasons)
}

fn not_ready(facts: &Facts, node: &NodeIntent, now: Time) -> Vec<WaitingOn> {
    let known = facts.node(&node.name);
    if !known.enrolled {
        return vec![WaitingOn::NotEnrolled(node.name.clone())];
    }
    if !known.connected {
        return vec![WaitingOn::Offline(node.name.clone())];
    }
    let prepared = known
        .marks
        .known()
        .is_some_and(|m| m.prepared && !m.outdated);
    if !prepared || facts.dirty.contains(&node.name) || facts.busy(&node.name) {
        return vec![WaitingOn::NotPrepared(node.name.clone())];
    }
    facts
        .backoff(StepKind::AddMember, &node.name, now)
        .into_iter()
        .collect()
}

pub fn resume(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let members = match facts.member_list() {
        Ok(members) => members,
        Err(wait) => return Membership::Wait(vec![wait]),
    };
    let dead = failure(facts, intent, change, now).is_some();
    match members.iter().find(|m| m.peer_url == change.peer_url) {
        None => resume_adding(facts, intent, change, dead, now),
        Some(member) if member.learner => {
            resume_with_learner(facts, intent, change, member, dead, now)
        }
        Some(member) => resume_with_voter(intent, change, member),
    }
}

fn resume_adding(
    facts: &Facts,
    intent: &Intent,
    change: &Change,
    dead: bool,
    now: Time,
) -> Membership {
    let Some(node) = intent.node(&change.node).filter(|_| !dead) else {
        return Membership::Abandon(change.node.clone());
    };
    if let Some(wait) = facts.backoff(StepKind::AddMember, &change.node, now) {
        return Membership::Wait(vec![wait]);
    }
    // The cluster may have changed since: the rules are asked again before each try. What is against it now may need the slot to go
    // away, as somebody else's learner does.
    if !safety::addition_blockers(facts, node, now).is_empty() {
        return Membership::Release(change.node.clone());
    }
    match health::etcd_member(facts, intent) {
        Some(via) => Membership::Continue(add(facts, node, via)),
        None => Membership::Wait(vec![WaitingOn::NoHealthyMember]),
    }
}

fn resume_with_learner(
    facts: &Facts,
    intent: &Intent,
    change: &Change,
    member: &Member,
    dead: bool,
    now: Time,
) -> Membership {
    let Some(via) = health::etcd_member(facts, intent) else {
        return Membership::Wait(vec![WaitingOn::NoHealthyMember]);
    };
    if dead {
        // For as long as it takes, as nobody else can join before; with pauses.
        let trouble = facts.trouble(StepKind::RemoveMember, &change.node);
        if trouble.is_some_and(|it| it.retry_at > now) {
            let wait = facts.backoff(StepKind::RemoveMember, &change.node, now);
            return Membership::Wait(wait.into_iter().collect());
        }
        return Membership::Continue(remove(&change.node, via, member));
    }
    let node = change.node.clone();
    let running = facts.node(&node).etcd_running.is(&true);
    if !change.started && !running && !member.started() {
        return match facts.backoff(StepKind::StartMember, &node, now) {
            Some(wait) => Membership::Wait(vec![wait]),
            None => Membership::Continue(MembershipStep::Start {
                node,
                member: member.id,
            }),
        };
    }
    if let Some(founder) = health::unfinished_bootstrap(facts, intent) {
        return Membership::Wait(vec![WaitingOn::ApiNotReady(founder)]);
    }
    match facts.backoff(StepKind::PromoteMember, &node, now) {
        Some(wait) => Membership::Wait(vec![wait]),
        None => Membership::Continue(MembershipStep::Promote {
            node,
            via,
            member: member.id,
            peer_url: member.peer_url.clone(),
        }),
    }
}

/// A join that nobody has on record, of a node that we have prepared and that runs.
pub fn adopt(facts: &Facts, intent: &Intent, learner: &Member, now: Time) -> Option<Membership> {
    let node = intent.by_peer_url(&learner.peer_url)?;
    let known = facts.node(&node.name);
    let runs = known.connected && known.etcd_running.is(&true);
    let prepared = known.marks.known().is_some_and(|it| it.prepared);
    let held = facts.busy(&node.name) || facts.dirty.contains(&node.name);
    if !runs || !prepared || held || facts.failed(&node.name).is_some() {
        return None;
    }
    let change = Change {
        started: true,
        ..Change::new(ChangeKind::Join, &node.name, &node.peer_url, now)
    };
    let next = resume_with_learner(facts, intent, &change, learner, false, now);
    let Membership::Continue(step) = next else {
        return Some(next);
    };
    Some(Membership::Begin(change, step))
}

/// A joiner that votes is not removed with its join, whatever became of it: removing voters is an operator's order, and a change of its own.
fn resume_with_voter(intent: &Intent, change: &Change, member: &Member) -> Membership {
    if member.is_healthy() || intent.is_leaving(&change.node) {
        return Membership::Complete(change.node.clone());
    }
    Membership::Wait(vec![WaitingOn::VoterUnhealthy {
        node: change.node.clone(),
    }])
}

/// Why a join cannot complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Step(String),
    NotInFile,
    Silent,
    /// Its agent answers but sees no etcd: a crash loop, a new disk, or data that etcd refuses.
    EtcdDown,
    NeverCaughtUp,
    /// A learner can be replaced without risk. A voter would have to be restarted to take the new settings.
    Outdated,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Step(error) => f.write_str(error),
            Failure::NotInFile => f.write_str("it is no longer in the cluster file"),
            Failure::Silent => f.write_str("it fell silent while it joined"),
            Failure::EtcdDown => {
                let seconds = JOINER_DOWN_MS / 1_000;
                write!(f, "its etcd was started but has not run for {seconds} s")
            }
            Failure::NeverCaughtUp => {
                let minutes = JOINER_SYNC_MS / 60_000;
                write!(
                    f,
                    "its etcd has not received the database within {minutes} minutes"
                )
            }
            Failure::Outdated => f.write_str("kubernetes.config has changed since it was prepared"),
        }
    }
}

pub fn failure(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Option<Failure> {
    let steps = [
        StepKind::AddMember,
        StepKind::StartMember,
        StepKind::PromoteMember,
    ];
    let mut troubles = steps
        .iter()
        .filter_map(|it| facts.trouble(*it, &change.node));
    if let Some(trouble) = troubles.find(|it| it.given_up()) {
        return Some(Failure::Step(trouble.last_error.clone()));
    }
    let known = facts.node(&change.node);
    let member = facts.member(&change.peer_url);
    let ran = change.started || member.is_some_and(Member::started);
    let down = known.etcd_down_since.map(|since| now.since(since));
    let receives = ran && down.is_none() && known.etcd_running.is(&false);
    if intent.node(&change.node).is_none() {
        Some(Failure::NotInFile)
    } else if known.is_silent(JOINER_SILENT_MS, now) {
        Some(Failure::Silent)
    } else if ran && down.is_some_and(|ms| ms >= JOINER_DOWN_MS) {
        Some(Failure::EtcdDown)
    } else if receives && now.since(change.since) >= JOINER_SYNC_MS {
        Some(Failure::NeverCaughtUp)
    } else {
        let outdated = known.marks.known().is_some_and(|it| it.outdated);
        outdated.then_some(Failure::Outdated)
    }
}

fn add(facts: &Facts, node: &NodeIntent, via: NodeName) -> MembershipStep {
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
