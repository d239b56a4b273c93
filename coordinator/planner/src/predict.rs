//! Unrolls rounds on predicted facts: each step is assumed to succeed, and its effect is written into a copy. This is the plan that
//! people are shown, made by the same rules that later act.

mod effects;

use crate::model::{
    ActiveOperation, Advance, Facts, Intent, Marks, MembershipStep, NodeFacts, Observed, Outcome,
    Rotation, SideStep, Time,
};
use crate::operations::rotation;
use crate::round;
use crate::safety::{STABLE_FOR_MS, quorum};
use effects::{apply_membership, apply_side};

#[derive(Clone, Debug, PartialEq)]
pub struct Stage {
    pub side: Vec<SideStep>,
    pub membership: Option<MembershipStep>,
    /// Voters after this stage, if it changed them.
    pub voters: Option<usize>,
}

/// A plan of more stages than this would be a loop: every node passes through about ten.
fn most_stages(intent: &Intent) -> usize {
    20 + 12 * intent.nodes.len()
}

/// The stages until the cluster is settled, or as far as it gets.
pub fn unroll(facts: &Facts, intent: &Intent, now: Time) -> Vec<Stage> {
    let (mut facts, mut intent) = (facts.clone(), intent.clone());
    let mut now = now;
    let mut stages = Vec::new();
    stay_away(&mut facts);
    for _ in 0..most_stages(&intent) {
        // Whoever leaves is given the time it needs to be forgotten by its clients.
        facts.out_since = intent.removal().map(|_| Time(0));
        let round = round::next(&facts, &intent, now);
        if round.outcome == Outcome::Settled {
            break;
        }
        if intent.removal().is_some() && round.operation.is_complete() {
            depart(&mut facts, &mut intent);
            continue;
        }
        let before = facts.voters();
        let slot = facts.change.is_some();
        let step = apply_membership(&mut facts, round.membership, now);
        for side in &round.side {
            apply_side(&mut facts, &intent, side);
            note(&mut intent, side);
        }
        now = now.plus(STABLE_FOR_MS + 1);
        for node in facts.nodes.values_mut().filter(|node| node.connected) {
            node.heard = now;
        }
        let after = facts.voters();
        let quiet = step.is_none() && round.side.is_empty();
        if quiet && slot == facts.change.is_some() {
            break; // waits for something that no step of ours brings about
        }
        if !quiet {
            let voters = (after != before).then_some(after);
            stages.push(Stage {
                side: round.side,
                membership: step,
                voters,
            });
        }
    }
    stages
}

/// Whoever is not here is foretold not to come: what waits for that would end the plan.
fn stay_away(facts: &mut Facts) {
    for node in facts.nodes.values_mut().filter(|node| !node.connected) {
        node.heard = Time(0);
    }
}

/// What the record would say of the node that leaves.
fn note(intent: &mut Intent, step: &SideStep) {
    let Some(ActiveOperation::Removal(leaving)) = &mut intent.operation else {
        return;
    };
    if &leaving.node != step.subject() {
        return;
    }
    leaving.drained |= matches!(step, SideStep::Drain { .. });
    leaving.reset |= matches!(step, SideStep::Reset { .. });
    leaving.deleted |= matches!(step, SideStep::DeleteNode { .. });
}

/// It is gone; one of the same name would have to enrol first.
fn depart(facts: &mut Facts, intent: &mut Intent) {
    let Some(ActiveOperation::Removal(leaving)) = intent.operation.take() else {
        return;
    };
    let connected = facts.node(&leaving.node).connected;
    if leaving.successor.as_ref() != Some(&leaving.node) {
        intent.nodes.retain(|node| node.name != leaving.node);
        facts.nodes.remove(&leaving.node);
    } else if leaving.reset || !connected {
        // Foretold as if the machine came: that is what the operator waits for.
        let machine = NodeFacts {
            enrolled: true,
            connected: true,
            marks: Observed::Known(Marks::default()),
            etcd_running: Observed::Known(false),
            ..NodeFacts::default()
        };
        facts.nodes.insert(leaving.node, machine);
    }
}

/// Quorum and tolerance of a cluster of this many healthy voters.
pub fn effect(voters: usize) -> (usize, i64) {
    (quorum::quorum(voters), quorum::tolerance(voters, voters))
}

/// The stages of a rotation to its end, or as far as it gets without somebody who is away now. Load balancers are assumed to follow.
pub fn unroll_rotation(facts: &Facts, intent: &Intent, now: Time) -> Vec<Stage> {
    let (mut facts, mut intent) = (facts.clone(), intent.clone());
    let mut stages = Vec::new();
    for node in facts.nodes.values_mut() {
        if let Observed::Known(balancer) = &mut node.balancer {
            (balancer.current, balancer.running) = (true, true);
        }
    }
    stay_away(&mut facts);
    for _ in 0..most_stages(&intent) {
        let Some(rotation) = intent.rotation().cloned() else {
            break;
        };
        facts.quiet_since = Some(Time(0));
        let turn = rotation::next(&facts, &intent, now);
        for step in &turn.steps {
            apply_side(&mut facts, &intent, step);
        }
        match (turn.advance, turn.steps.is_empty()) {
            (Some(Advance::To(stage)), _) => {
                intent.endpoint.address = rotation.target.clone();
                let rotation = Rotation { stage, ..rotation };
                intent.operation = Some(ActiveOperation::Rotation(rotation));
            }
            (Some(Advance::Complete), _) | (None, true) => break,
            (None, false) => stages.push(Stage {
                side: turn.steps,
                membership: None,
                voters: None,
            }),
        }
    }
    stages
}
