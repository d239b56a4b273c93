//! Predicts a plan by running the real planner on a copy of the facts, assuming that every step succeeds.

mod effects;
mod volumes;

use crate::model::{
    ActiveOperation, Advance, DesiredState, DesiredUpdate, EndpointRotation, Facts, Markers,
    MembershipStep, NodeFacts, Observed, Outcome, Step, StepKind, Time,
};
use crate::operations::endpoint_rotation;
use crate::round;
use crate::safety::STABLE_FOR_MS;
use effects::{apply_membership, apply_side};

#[derive(Clone, Debug, PartialEq)]
pub struct Stage {
    pub steps: Vec<Step>,
    pub membership: Option<MembershipStep>,
    /// The number of voters after this stage, if it changes.
    pub voters: Option<usize>,
}

/// The prediction of an update ends here. Each stage looks at all nodes, and each of thousands of workers may take three stages.
pub const MAX_UPDATE_STAGES: usize = 200;

/// A longer plan would be a loop, since a node takes about ten stages.
fn max_stages(desired: &DesiredState) -> usize {
    match desired.update.active {
        true => MAX_UPDATE_STAGES,
        false => 20 + 12 * desired.nodes.len(),
    }
}

/// The stages until the cluster is settled, or until no more progress is possible.
pub fn unroll(facts: &Facts, desired: &DesiredState, now: Time) -> Vec<Stage> {
    let mut facts = facts.clone();
    let mut desired = desired.clone();
    let mut now = now;
    let mut stages = Vec::new();
    assume_unreachable(&mut facts);
    volumes::assume_known(&mut facts.volumes, &desired);
    // Assume that the connections to a control plane end as soon as it has left the load balancers.
    let servers = desired.control_planes();
    facts.out_of_balancers_since = servers.map(|it| (it.name.clone(), Time(0))).collect();
    for _ in 0..max_stages(&desired) {
        let round = round::next(&facts, &desired, now);
        if round.outcome == Outcome::Settled {
            break;
        }
        if desired.removal().is_some() && round.operation.is_complete() {
            complete_removal(&mut facts, &mut desired);
            continue;
        }
        let before = facts.voters();
        let locked = facts.membership_lock.is_some();
        let step = apply_membership(&mut facts, round.membership, now);
        for side in &round.steps {
            apply_side(&mut facts, &desired, side);
            record_removal_step(&mut desired, side);
            record_update_step(&mut desired.update, side);
        }
        now = now.plus(STABLE_FOR_MS + 1);
        for node in facts.nodes.values_mut().filter(|node| node.connected) {
            node.last_seen = now;
        }
        let after = facts.voters();
        let quiet = step.is_none() && round.steps.is_empty();
        if quiet && locked == facts.membership_lock.is_some() {
            break; // no step can end this wait
        }
        if !quiet {
            let voters = (after != before).then_some(after);
            stages.push(Stage {
                steps: round.steps,
                membership: step,
                voters,
            });
        }
    }
    stages
}

/// Assumes that disconnected nodes stay unreachable, and failed members failed. Waiting for them to return would end the plan.
fn assume_unreachable(facts: &mut Facts) {
    facts.etcd.unstable_since = None;
    for node in facts.nodes.values_mut().filter(|node| !node.connected) {
        node.last_seen = Time(0);
    }
}

/// Records a step of the removal, as the engine would.
fn record_removal_step(desired: &mut DesiredState, step: &Step) {
    let Some(ActiveOperation::Removal(removal)) = &mut desired.operation else {
        return;
    };
    if &removal.node != step.subject() {
        return;
    }
    removal.drained |= matches!(step, Step::Drain { .. });
    removal.reset |= matches!(step, Step::Reset { .. });
    removal.deleted |= matches!(step, Step::DeleteNode { .. });
}

/// Records a step of an update, as the engine would.
fn record_update_step(update: &mut DesiredUpdate, step: &Step) {
    let node = step.subject();
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other steps are no part of an update"
    )]
    match step.kind() {
        StepKind::TakeSnapshot => (update.snapshot, update.begun) = (false, true),
        StepKind::UpdateCluster => (update.cluster, update.begun) = (false, true),
        StepKind::UpdateEtcd => update.begun |= update.etcd_patch.remove(node),
        StepKind::UpdateControlPlane => {
            update.begun |= update.servers.remove(node);
            update.restarts_etcd.remove(node);
        }
        StepKind::UpdateNode => update.begun |= update.nodes.remove(node),
        StepKind::Drain if update.active && update.to_drain.remove(node) => {
            update.begun |= update.cordoned.insert(node.clone());
        }
        StepKind::Uncordon => drop(update.cordoned.remove(node)),
        _ => {}
    }
}

/// Completes the removal, as the engine would.
fn complete_removal(facts: &mut Facts, desired: &mut DesiredState) {
    let Some(ActiveOperation::Removal(removal)) = desired.operation.take() else {
        return;
    };
    let connected = facts.node(&removal.node).connected;
    if removal.replacement.as_ref() != Some(&removal.node) {
        desired.nodes.retain(|node| node.name != removal.node);
        facts.nodes.remove(&removal.node);
    } else if removal.reset || !connected {
        // Assume that the replacement enrolls, since the operator is waiting for that.
        let machine = NodeFacts {
            enrolled: true,
            connected: true,
            markers: Observed::Known(Markers::default()),
            etcd_running: Observed::Known(false),
            local_proxy: Observed::Known(None),
            ..NodeFacts::default()
        };
        facts.nodes.insert(removal.node, machine);
    }
}

/// The stages of a rotation, until it completes or has to wait for an unreachable node. Load balancers are assumed to keep up.
pub fn unroll_endpoint_rotation(facts: &Facts, desired: &DesiredState, now: Time) -> Vec<Stage> {
    let mut facts = facts.clone();
    let mut desired = desired.clone();
    let mut stages = Vec::new();
    for node in facts.nodes.values_mut() {
        if let Observed::Known(balancer) = &mut node.balancer {
            (balancer.current, balancer.running) = (true, true);
        }
    }
    assume_unreachable(&mut facts);
    for _ in 0..max_stages(&desired) {
        let Some(rotation) = desired.endpoint_rotation().cloned() else {
            break;
        };
        facts.old_endpoint_unused_since = Some(Time(0));
        let decision = endpoint_rotation::next(&facts, &desired, now);
        for step in &decision.steps {
            apply_side(&mut facts, &desired, step);
        }
        match (decision.advance, decision.steps.is_empty()) {
            (Some(Advance::To(stage)), _) => {
                desired.endpoint.address = rotation.target.clone();
                let rotation = EndpointRotation { stage, ..rotation };
                desired.operation = Some(ActiveOperation::EndpointRotation(rotation));
            }
            (Some(Advance::Complete), _) | (None, true) => break,
            (None, false) => stages.push(Stage {
                steps: decision.steps,
                membership: None,
                voters: None,
            }),
        }
    }
    stages
}
