//! A member joins the cluster: first as a learner, which counts for no quorum and can be taken back at any time, then with a vote.
//!
//! ```text
//!   safe? ──> Begin(Join) ─> Add ─> Start ─> Promote ─> Complete      (slot given back)
//!                              │ the joiner dies or fails for good
//!                              └──────> Remove ─> Abandon ─> node is reset, may be tried again
//! ```

use crate::facts::{Change, ChangeKind, Facts, Member, MemberList};
use crate::founding;
use crate::intent::{Intent, NodeIntent, NodeName};
use crate::leaving;
use crate::membership::{held_back, is_healthy, member_to_ask, voters};
use crate::safety;
use crate::step::{Membership, MembershipStep, StepKind};
use crate::time::Time;
use crate::waiting::WaitingOn;
use std::fmt;

/// Silence after which a joiner that holds the slot counts as dead: reports come twice a second while work is under way, an
/// agent that was restarted is back within 2 s, and a dead joiner's learner is to be gone within 15 s.
pub const JOINER_SILENT_MS: u64 = 8_000;
/// A joiner whose etcd was started and does not run for this long will not run by itself: systemd starts it again every second.
pub const JOINER_DOWN_MS: u64 = 30_000;

/// A learner answers nobody before it has the whole database. The largest that etcd recommends, 8 GiB, comes in that time at 5 MB/s.
pub const JOINER_RECEIVES_MS: u64 = 30 * 60 * 1_000;

/// The first node that is ready to join does; the others of the file don't hold it up.
pub fn begin(facts: &Facts, intent: &Intent, waiting: &[&NodeIntent], now: Time) -> Membership {
    let mut reasons = Vec::new();
    if let Some(leaving) = &intent.leaving
        && leaving::leaves_pool(facts, intent, &leaving.node, now)
    {
        return Membership::Wait(vec![WaitingOn::Leaving(leaving.node.clone())]);
    }
    for node in waiting {
        let not_ready = not_ready(facts, node, now);
        if !not_ready.is_empty() {
            reasons.extend(not_ready);
            continue;
        }
        let against = safety::against_adding(facts, node, now);
        if !against.is_empty() {
            return Membership::Wait(against);
        }
        let Some(via) = member_to_ask(facts, intent) else {
            return Membership::Wait(vec![WaitingOn::NoMemberToAsk]);
        };
        let change = Change {
            kind: ChangeKind::Join,
            node: node.name.clone(),
            peer_url: node.peer_url.clone(),
            since: now,
            started: false,
        };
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
    held_back(facts, StepKind::AddMember, &node.name, now)
        .into_iter()
        .collect()
}

pub fn go_on(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let members = match &facts.etcd.list {
        MemberList::Unknown => return Membership::Wait(vec![WaitingOn::MemberListUnknown]),
        MemberList::Conflict(detail) => {
            return Membership::Wait(vec![WaitingOn::MemberListConflict(detail.clone())]);
        }
        MemberList::Known(members) => members,
    };
    let dead = failure(facts, intent, change, now).is_some();
    match members.iter().find(|m| m.peer_url == change.peer_url) {
        None => go_on_adding(facts, intent, change, dead, now),
        Some(member) if member.learner => {
            go_on_with_learner(facts, intent, change, member, dead, now)
        }
        Some(member) => go_on_with_voter(facts, intent, change, member),
    }
}

fn go_on_adding(
    facts: &Facts,
    intent: &Intent,
    change: &Change,
    dead: bool,
    now: Time,
) -> Membership {
    let Some(node) = intent.node(&change.node).filter(|_| !dead) else {
        return Membership::Abandon(change.node.clone());
    };
    if let Some(wait) = held_back(facts, StepKind::AddMember, &change.node, now) {
        return Membership::Wait(vec![wait]);
    }
    // The cluster may have changed since: the rules are asked again before each try. What is against it now may need the slot to go
    // away, as somebody else's learner does.
    if !safety::against_adding(facts, node, now).is_empty() {
        return Membership::Release(change.node.clone());
    }
    match member_to_ask(facts, intent) {
        Some(via) => Membership::Continue(add(facts, node, via)),
        None => Membership::Wait(vec![WaitingOn::NoMemberToAsk]),
    }
}

fn go_on_with_learner(
    facts: &Facts,
    intent: &Intent,
    change: &Change,
    member: &Member,
    dead: bool,
    now: Time,
) -> Membership {
    let Some(via) = member_to_ask(facts, intent) else {
        return Membership::Wait(vec![WaitingOn::NoMemberToAsk]);
    };
    if dead {
        // For as long as it takes, as nobody else can join before; with pauses.
        let trouble = facts.trouble(StepKind::RemoveMember, &change.node);
        if trouble.is_some_and(|it| it.retry_at > now) {
            let wait = held_back(facts, StepKind::RemoveMember, &change.node, now);
            return Membership::Wait(wait.into_iter().collect());
        }
        return Membership::Continue(remove(&change.node, via, member));
    }
    let node = change.node.clone();
    let running = facts.node(&node).etcd_running.is(&true);
    if !change.started && !running && !member.started() {
        return match held_back(facts, StepKind::StartMember, &node, now) {
            Some(wait) => Membership::Wait(vec![wait]),
            None => Membership::Continue(MembershipStep::Start {
                node,
                member: member.id,
            }),
        };
    }
    if let Some(founder) = founding::unfinished(facts, intent) {
        return Membership::Wait(vec![WaitingOn::ApiNotReady(founder)]);
    }
    match held_back(facts, StepKind::PromoteMember, &node, now) {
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
pub fn take_up(facts: &Facts, intent: &Intent, learner: &Member, now: Time) -> Option<Membership> {
    let node = intent.by_peer_url(&learner.peer_url)?;
    let known = facts.node(&node.name);
    let runs = known.connected && known.etcd_running.is(&true);
    let prepared = known.marks.known().is_some_and(|it| it.prepared);
    let held = facts.busy(&node.name) || facts.dirty.contains(&node.name);
    if !runs || !prepared || held || facts.failed(&node.name).is_some() {
        return None;
    }
    let change = Change {
        kind: ChangeKind::Join,
        node: node.name.clone(),
        peer_url: node.peer_url.clone(),
        since: now,
        started: true,
    };
    let next = go_on_with_learner(facts, intent, &change, learner, false, now);
    let Membership::Continue(step) = next else {
        return Some(next);
    };
    Some(Membership::Begin(change, step))
}

/// A joiner that votes is not removed with its join, whatever became of it: removing voters is an operator's order, and a change of its own.
fn go_on_with_voter(
    facts: &Facts,
    intent: &Intent,
    change: &Change,
    member: &Member,
) -> Membership {
    if is_healthy(facts, &member.peer_url) || intent.is_leaving(&change.node) {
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
                let minutes = JOINER_RECEIVES_MS / 60_000;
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
    } else if receives && now.since(change.since) >= JOINER_RECEIVES_MS {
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
        expected_voters: voters(facts),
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
