//! Coordinators that each lack one rule, to prove that the checks detect it. Each wraps the real planner and hides facts from it or drops
//! its steps: the product has no switch for this. The last ones change what an agent reads of Helm's revisions.

pub mod volumes;

use quorate_agent::helm::revisions::{Revision, Status};
use quorate_planner::membership;
use quorate_planner::model::{
    ActiveOperation, Advance, ChangeKind, Decision, DesiredState, Facts, Inputs, KeyPart, KeyStage,
    MemberList, MembershipChange, MembershipDecision, MembershipStep, Observed, Step, StepKind,
    Time,
};
use quorate_planner::round::{self, Round};
use quorate_planner::unattended::{self, Agenda, Backlog, Work};
use std::collections::BTreeSet;

/// The planner does not see joins that are in flight.
pub fn without_serialization(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    let Some(MembershipChange {
        kind: ChangeKind::Join,
        node,
        ..
    }) = &facts.membership_lock
    else {
        return round;
    };
    let mut blind = facts.clone();
    blind.membership_lock = None;
    blind
        .running
        .retain(|run| !run.kind.properties().changes_membership);
    if let MemberList::Known(members) = &mut blind.etcd.list {
        members.retain(|member| !member.learner);
    }
    let mut others = desired.clone();
    others.nodes.retain(|other| &other.name != node);
    if let MembershipDecision::Begin(_, step) = membership::next(&blind, &others, now) {
        round.membership = MembershipDecision::Continue(step);
    }
    round
}

/// A learner whose node has died is never removed.
pub fn without_cleanup(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    let removes = matches!(
        &round.membership,
        MembershipDecision::Begin(_, MembershipStep::Remove { .. })
            | MembershipDecision::Continue(MembershipStep::Remove { .. })
    );
    if removes {
        round.membership = MembershipDecision::Wait(Vec::new());
    }
    round
}

/// A node is taken down without a storage check.
pub fn without_storage(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut unchecked = desired.clone();
    unchecked.storage = false;
    round::next(facts, &unchecked, now)
}

/// All servers are updated at once.
pub fn without_turns(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    if round
        .steps
        .iter()
        .any(|it| it.kind() == StepKind::UpdateControlPlane)
    {
        let all = desired.control_planes().map(|it| it.name.clone());
        round.steps = all.map(|node| Step::UpdateControlPlane { node }).collect();
    }
    round
}

/// An operation that repairs each member goes on to the next one while a repair is running.
pub fn without_turns_in_repairs(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    if let Some(ActiveOperation::Repair(repair)) = &desired.operation
        && let Some(node) = repair
            .parts
            .first()
            .and_then(|part| part.nodes.keys().next())
        && facts.running.iter().any(|run| run.kind == StepKind::Repair)
    {
        if !facts.is_running(StepKind::Repair, node) {
            round.steps = vec![Step::Repair {
                node: node.clone(),
                signer: None,
            }];
        } else if repair.parts.len() > 1 {
            round.operation = Decision::default().advance_if_idle(Advance::Complete);
        }
    }
    round
}

/// New keys sign before the last server accepts them.
pub fn without_trust(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    if let Some(ActiveOperation::KeyRotation(rotation)) = &desired.operation
        && (rotation.stage, rotation.part, rotation.todo.len())
            == (KeyStage::Trust, Some(KeyPart::Servers), 1)
    {
        round.operation = Decision::default().advance_if_idle(Advance::Complete);
    }
    round
}

/// A maintenance window patches every worker that it can reach.
pub fn without_spares(cx: Inputs<'_>, backlog: &Backlog) -> Agenda {
    let mut agenda = unattended::choose(cx, backlog);
    let due = backlog
        .due
        .get(&Work::Patch)
        .into_iter()
        .flat_map(|due| due.nodes.keys());
    let workers = due
        .filter_map(|name| cx.desired.node(name))
        .filter(|node| !node.is_server() && cx.facts.node(&node.name).connected);
    let workers = BTreeSet::from_iter(workers.map(|node| node.name.clone()));
    if !workers.is_empty() {
        agenda.operation = Some((Work::Patch, workers));
    }
    agenda
}

/// The rollout takes the patch of a window for one that an operator has requested.
pub fn without_window(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut attended = desired.clone();
    if let Some(ActiveOperation::Maintenance(patch)) = &mut attended.operation {
        patch.until = None;
    }
    round::next(facts, &attended, now)
}

/// This work gives way to an operation for ever.
pub fn without_deadline(work: Work, cx: Inputs<'_>, backlog: &Backlog) -> Agenda {
    let mut patient = backlog.clone();
    patient.due.entry(work).and_modify(|due| due.since = cx.now);
    unattended::choose(cx, &patient)
}

/// The rollout takes every other API server for ready, so it admits any control plane.
pub fn without_admission(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut optimistic = facts.clone();
    for node in optimistic.nodes.values_mut() {
        if node.api_ready.is(&false) {
            node.api_ready = Observed::Known(true);
        }
        if let Observed::Known(balancer) = &mut node.balancer {
            balancer.up.clone_from(&balancer.members);
        }
    }
    round::next(&optimistic, desired, now)
}

/// The planner takes every voter for healthy, so every addition looks safe.
pub fn without_target(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut optimistic = facts.clone();
    if let MemberList::Known(members) = &mut optimistic.etcd.list {
        let sample = members
            .iter()
            .find(|member| !member.learner && member.health.known().is_some_and(|it| it.serving))
            .map(|member| member.health.clone());
        if let Some(sample) = sample {
            for member in members.iter_mut().filter(|member| !member.learner) {
                if !member.health.known().is_some_and(|it| it.serving) {
                    member.health = sample.clone();
                }
            }
        }
        optimistic.etcd.stable_since = Some(Time(0));
    }
    round::next(&optimistic, desired, now)
}

/// The planner takes a node for dead when only its agent is silent.
pub fn without_other_signals(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut deaf = facts.clone();
    for life in deaf.nodes.values_mut().map(|node| &mut node.liveness) {
        life.unheard_since.fill(Time(0));
        life.peer_disconnected_since = Observed::Known(Some(Time(0)));
        if let Observed::Known(lease) = &mut life.lease {
            lease.unchanged_since = Time(0);
        }
    }
    round::next(&deaf, desired, now)
}

/// The planner does not wait until a silent node must have stopped its pods.
pub fn without_fence_time(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut impatient = desired.clone();
    impatient.dead_nodes.after_ms = 0;
    round::next(facts, &impatient, now)
}

/// An agent takes a revision for done, even if it has failed.
pub fn without_status(mut revision: Revision) -> Revision {
    if revision.status == Status::Failed {
        revision.status = Status::Deployed;
    }
    revision
}

/// An agent takes every pending revision for someone else's.
pub fn without_own_revisions(mut revision: Revision) -> Revision {
    revision.is_own &= !revision.status.is_pending();
    revision
}
