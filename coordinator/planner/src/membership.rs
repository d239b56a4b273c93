//! The one membership change: who holds the slot, and its next step. Decided from the member list as it is now.

use crate::facts::{Change, ChangeKind, Facts, Member, MemberList};
use crate::founding;
use crate::intent::{Intent, NodeIntent, NodeName};
use crate::joining;
use crate::leaving;
use crate::leaving::recall;
use crate::orphans;
use crate::safety;
use crate::step::{Membership, MembershipStep, StepKind, VoterRemoval};
use crate::time::Time;
use crate::waiting::WaitingOn;

pub fn next(facts: &Facts, intent: &Intent, now: Time) -> Membership {
    if let Some((kind, node)) = underway(facts) {
        return Membership::Underway(kind, node);
    }
    match &facts.change {
        Some(change) => go_on(facts, intent, change, now),
        None => begin(facts, intent, now),
    }
}

/// A membership order that has no result yet, whoever asked for it.
pub fn underway(facts: &Facts) -> Option<(StepKind, NodeName)> {
    facts
        .running
        .iter()
        .find(|run| is_membership(run.kind))
        .map(|run| (run.kind, run.subject.clone()))
}

pub fn is_membership(kind: StepKind) -> bool {
    match kind {
        StepKind::Found
        | StepKind::AddMember
        | StepKind::StartMember
        | StepKind::PromoteMember
        | StepKind::RemoveMember
        | StepKind::Recover => true,
        StepKind::Preflight
        | StepKind::Install
        | StepKind::ConfigureBalancer
        | StepKind::CreateAuthority
        | StepKind::Prepare
        | StepKind::Finish
        | StepKind::JoinWorker
        | StepKind::ApplyManifests
        | StepKind::UploadConfig
        | StepKind::ConfigureNode
        | StepKind::DeleteNode
        | StepKind::Reset
        | StepKind::SetNames
        | StepKind::Probe
        | StepKind::SetObjects
        | StepKind::SetCarriers
        | StepKind::RestartProxies
        | StepKind::Renew
        | StepKind::Drain
        | StepKind::HandOver
        | StepKind::StopServing
        | StepKind::TaintNode
        | StepKind::UntaintNode
        | StepKind::StopNode
        | StepKind::StartNode
        | StepKind::CheckStorage
        | StepKind::Measure
        | StepKind::TakeDown
        | StepKind::ApproveServing => false,
    }
}

// ---- beginning

fn begin(facts: &Facts, intent: &Intent, now: Time) -> Membership {
    let Some(founder) = &facts.founder else {
        // The founder is named when it makes the authorities.
        return Membership::Wait(founding::unheard(facts));
    };
    let unfounded = !facts.node(founder).marks.known().is_some_and(|m| m.founded);
    if unfounded && !facts.formed && facts.members().is_empty() {
        return founding::begin(facts, intent, founder, now);
    }
    if let Some(orphan) = orphans::begin(facts, intent, now) {
        return orphan;
    }
    if leaving::next(facts, intent, now).removes {
        return begin_leaving(facts, intent, now);
    }
    let waiting: Vec<&NodeIntent> = intent
        .members()
        .filter(|node| !intent.is_leaving(&node.name))
        .filter(|node| facts.member(&node.peer_url).is_none() && facts.failed(&node.name).is_none())
        .collect();
    if waiting.is_empty() {
        return match facts.etcd.list {
            MemberList::Known(_) => Membership::Settled,
            MemberList::Unknown => Membership::Wait(vec![WaitingOn::MemberListUnknown]),
            MemberList::Conflict(ref detail) => {
                Membership::Wait(vec![WaitingOn::MemberListConflict(detail.clone())])
            }
        };
    }
    joining::begin(facts, intent, &waiting, now)
}

/// An earlier try failed and its pause is not over, or it will not be tried again.
pub fn held_back(facts: &Facts, kind: StepKind, node: &NodeName, now: Time) -> Option<WaitingOn> {
    let trouble = facts.trouble(kind, node)?;
    let remaining_ms = trouble.retry_at.since(now);
    (remaining_ms > 0 || trouble.given_up()).then(|| WaitingOn::RetryLater {
        node: node.clone(),
        remaining_ms,
        last_error: trouble.last_error.clone(),
    })
}

// ---- going on

fn go_on(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    match change.kind {
        ChangeKind::Found => founding::go_on(facts, intent, change, now),
        ChangeKind::Join => joining::go_on(facts, intent, change, now),
        ChangeKind::DropGhost => orphans::go_on_dropping(facts, intent, change, now),
        ChangeKind::DropStray => orphans::go_on(facts, intent, change, now),
        ChangeKind::Leave => go_on_leaving(facts, intent, change, now),
        // The rounds of a recovery are its own, and it takes its slot with it.
        ChangeKind::Recover => Membership::Wait(vec![WaitingOn::MemberListUnknown]),
    }
}

/// Only on the operator's word that stands in the record; without it the slot goes back and the member stays.
fn go_on_leaving(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let MemberList::Known(members) = &facts.etcd.list else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    let Some(member) = members.iter().find(|m| m.peer_url == change.peer_url) else {
        return Membership::Complete(change.node.clone());
    };
    let trouble = facts.trouble(StepKind::RemoveMember, &change.node);
    if !intent.is_leaving(&change.node) || trouble.is_some_and(|it| it.given_up()) {
        return Membership::Release(change.node.clone());
    }
    if let Some(wait) = held_back(facts, StepKind::RemoveMember, &change.node, now) {
        return Membership::Wait(vec![wait]);
    }
    let is_back = recall::runs(facts, intent) || recall::starts(facts, &change.node);
    match removal(facts, intent, &change.node, member, now) {
        // It has clients again, and is stopped once more first.
        Ok(_) if is_back && safety::can_stop(members, member) => {
            Membership::Release(change.node.clone())
        }
        Err(_) if is_back => Membership::Release(change.node.clone()),
        Ok(step) => Membership::Continue(step),
        Err(against) => make_way(&change.node, against),
    }
}

/// Members that have yet to start keep others from leaving, and go themselves only with the slot: whoever holds that would wait for them
/// without end.
pub fn make_way(node: &NodeName, against: Vec<WaitingOn>) -> Membership {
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

fn begin_leaving(facts: &Facts, intent: &Intent, now: Time) -> Membership {
    let leaving = intent.leaving.as_ref();
    let Some(node) = leaving.and_then(|it| intent.node(&it.node)) else {
        return Membership::Settled;
    };
    let Some(member) = facts.member(&node.peer_url) else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    if let Some(wait) = held_back(facts, StepKind::RemoveMember, &node.name, now) {
        return Membership::Wait(vec![wait]);
    }
    let change = Change {
        kind: ChangeKind::Leave,
        node: node.name.clone(),
        peer_url: node.peer_url.clone(),
        since: now,
        started: false,
    };
    match removal(facts, intent, &node.name, member, now) {
        Ok(step) => Membership::Begin(change, step),
        Err(against) => Membership::Wait(against),
    }
}

/// The slot is ours, but the cluster may have changed since: the rules are asked before each try.
fn removal(
    facts: &Facts,
    intent: &Intent,
    node: &NodeName,
    member: &Member,
    now: Time,
) -> Result<MembershipStep, Vec<WaitingOn>> {
    let against = safety::against_removing(facts, member, now);
    if !against.is_empty() {
        return Err(against);
    }
    let via = member_to_ask(facts, intent).filter(|via| via != node);
    let via = via.ok_or_else(|| vec![WaitingOn::NoMemberToAsk])?;
    let dead = intent.leaving.as_ref().is_some_and(|it| it.dead) && !facts.node(node).connected;
    Ok(MembershipStep::Remove {
        node: node.clone(),
        via,
        member: member.id,
        peer_url: member.peer_url.clone(),
        unstarted: false,
        voter: (!member.learner).then(|| VoterRemoval {
            expected_voters: voters(facts),
            dead,
        }),
    })
}

// ---- small helpers

pub fn voters(facts: &Facts) -> Vec<u64> {
    let voters = facts.members().iter().filter(|m| !m.learner);
    voters.map(|m| m.id).collect()
}

pub fn is_healthy(facts: &Facts, peer_url: &str) -> bool {
    facts
        .member(peer_url)
        .is_some_and(|member| safety::healthy_voters(std::slice::from_ref(member)) == 1)
}

/// The agent of a healthy voter, the leader's first: its view is the newest. One that leaves is asked only where there is no other.
pub fn member_to_ask(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    healthy_member(facts, |name| !intent.is_leaving(name))
        .or_else(|| healthy_member(facts, |_| true))
}

fn healthy_member(facts: &Facts, may: impl Fn(&NodeName) -> bool) -> Option<NodeName> {
    let candidates: Vec<(&Member, NodeName)> = facts
        .members()
        .iter()
        .filter(|member| is_healthy(facts, &member.peer_url))
        .filter_map(|member| {
            let name = NodeName(member.name.clone()?);
            (facts.node(&name).connected && may(&name)).then_some((member, name))
        })
        .collect();
    let leader = candidates
        .iter()
        .find(|(member, _)| member.health.known().is_some_and(|h| h.leader == member.id));
    leader.or(candidates.first()).map(|(_, name)| name.clone())
}
