//! One round of planning: every step that may start now, and what that means for the operation.

#[cfg(test)]
mod tests;

use crate::controllers::{
    self,
    dead::{self, Dead},
    external_etcd, images, objects, orphaned_nodes, volumes,
};
use crate::etcd_servers;
use crate::health;
use crate::membership::{self, bootstrap};
use crate::model::{
    ChangeKind, Decision, DesiredNode, DesiredState, Facts, Inputs, MembershipDecision, NodeName,
    Outcome, Phase, Step, StepFailure, StepKind, Time, WaitReason,
};
use crate::operations::{self, Operation, Planned, update};
use crate::progress::{self, Progress};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    pub membership: MembershipDecision,
    /// Every other step to start, including those of `operation` and `dead`.
    pub steps: Vec<Step>,
    /// The decision of the active operation. It is empty if there is none.
    pub operation: Decision,
    pub dead: Dead,
    pub progress: BTreeMap<NodeName, Progress>,
    pub outcome: Outcome,
}

pub fn next(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let cx = Inputs::new(facts, desired, now);
    let operation = operations::active(cx);
    let decision = operation.next(cx);
    let (membership, side, dead) = if operation.is_exclusive() {
        let membership = decision
            .membership
            .clone()
            .unwrap_or(MembershipDecision::Settled);
        (membership, decision.steps.clone(), Dead::default())
    } else {
        with_controllers(cx, operation, &decision)
    };
    let planned = Planned {
        decision: &decision,
        membership: &membership,
        steps: &side,
    };
    let mut progress = progress::all(facts, desired, &membership, now);
    progress::report_external_etcd(cx, &mut progress);
    operation.report(cx, planned, &mut progress);
    let outcome = operation.outcome(cx, planned).unwrap_or_else(|| {
        let outcome = convergence(cx, &membership, &side, &progress);
        match outcome == Outcome::Settled
            && (awaits_addons(cx, operation) || volumes::are_unsettled(cx))
        {
            true => Outcome::Working,
            false => outcome,
        }
    });
    Round {
        membership,
        steps: side,
        operation: decision,
        dead,
        progress,
        outcome,
    }
}

/// Runs the controllers and membership changes alongside the operation, as far as it allows.
fn with_controllers(
    cx: Inputs<'_>,
    operation: &dyn Operation,
    decision: &Decision,
) -> (MembershipDecision, Vec<Step>, Dead) {
    let Inputs { facts, desired, .. } = cx;
    let following = etcd_servers::next_beside(cx, decision);
    let mut steps = controllers::steps(
        cx,
        &(&decision.out_of_balancers | &following.out_of_balancers),
    );
    let membership = membership::with_request(cx, decision.membership.clone());
    let mut membership = images::before_membership_change(membership, &steps);
    let holds_joins = update::holds_joins(cx);
    let held =
        |kind| (holds_joins && kind == ChangeKind::Join).then_some(WaitReason::UpdateInProgress);
    if let MembershipDecision::Begin(change, _) = &membership
        && let Some(wait) = operation.change_blocker(change.kind).or(held(change.kind))
    {
        membership = MembershipDecision::Wait(vec![wait]);
    }
    steps.retain(|step| operation.allows_step(cx, step));
    steps.retain(|step| !(holds_joins && update::JOINS.contains(&step.kind())));
    let dead = dead::next(facts, desired, cx.now);
    // A node first finishes the controllers' steps, such as taking itself out of its own load balancer.
    let occupying = steps
        .iter()
        .filter(|it| it.kind().properties().occupies_node);
    let occupied: BTreeSet<NodeName> = occupying.map(|it| it.nodes().0.clone()).collect();
    let may_start = |step: &&Step| {
        let it = step.kind().properties();
        !(it.phase == Phase::Update && it.occupies_node && occupied.contains(step.nodes().0))
    };
    steps.extend(decision.steps.iter().filter(may_start).cloned());
    images::one_control_plane_at_a_time(facts, desired, &mut steps);
    etcd_servers::add_steps(cx, following, &mut steps);
    steps.extend_from_slice(&dead.steps);
    steps.extend(volumes::steps(cx));
    steps.extend(orphaned_nodes::steps(facts, desired, cx.now));
    (membership, steps, dead)
}

/// Whether the operation waits for missing add-ons. The step that applies them is not offered in every round, for example while
/// the only API server starts after a power cut.
fn awaits_addons(cx: Inputs<'_>, operation: &dyn Operation) -> bool {
    let is_allowed = |node: &DesiredNode| {
        let via = node.name.clone();
        operation.allows_step(cx, &Step::ApplyManifests { via })
    };
    objects::lacks_addons(cx.facts, cx.desired)
        && !operation.is_exclusive()
        && cx.desired.control_planes().any(is_allowed)
}

/// Whether the cluster has reached its desired state, is getting there, or cannot.
fn convergence(
    cx: Inputs<'_>,
    membership: &MembershipDecision,
    side: &[Step],
    progress: &BTreeMap<NodeName, Progress>,
) -> Outcome {
    let Inputs { facts, desired, .. } = cx;
    let fatal = || facts.failures.iter().filter(|it| it.is_fatal());
    // A learner that cannot start is removed first, which takes seconds.
    let rolls_back = |failure: &StepFailure| {
        let holder = facts.membership_lock.as_ref().map(|it| &it.node);
        failure.kind == StepKind::StartMember && holder == Some(&failure.subject)
    };
    if fatal().next().is_some() && !fatal().any(rolls_back) {
        let nodes: BTreeSet<&NodeName> = fatal().map(|it| &it.subject).collect();
        return Outcome::Stuck(nodes.into_iter().cloned().collect());
    }
    let steps = side.iter().map(Step::kind);
    let mut work = steps.chain(facts.running.iter().map(|run| run.kind));
    if work.any(|kind| !kind.properties().background) {
        return Outcome::Working;
    }
    // Every other node waits for the bootstrap node, whether that, a learner or nobody holds the lock.
    let not_begun = |it: &NodeName| bootstrap::holds_no_data(facts.node(it));
    let bootstrapping = bootstrap::lock_holder(facts)
        .or_else(|| health::unfinished_bootstrap(facts, desired))
        .or_else(|| bootstrap::candidate(facts, desired).filter(not_begun));
    if let Some(node) = bootstrapping.filter(|it| facts.failed(it).is_some()) {
        return Outcome::Stuck(vec![node]);
    }
    if facts.membership_lock.is_some() {
        return Outcome::Working;
    }
    if !matches!(
        membership,
        MembershipDecision::Settled | MembershipDecision::Wait(_)
    ) {
        return Outcome::Working;
    }
    let failed: Vec<NodeName> = progress
        .iter()
        .filter(|(_, p)| p.phase == Phase::Failed)
        .map(|(name, _)| name.clone())
        .collect();
    // Without the first API server, or without any load balancer, the others would wait for the endpoint forever.
    let has_failed = |it: &DesiredNode| failed.contains(&it.name);
    if external_etcd::unfinished_bootstrap(facts, desired).is_some_and(has_failed)
        || (desired.balancers().next().is_some() && desired.balancers().all(has_failed))
    {
        return Outcome::Stuck(failed);
    }
    // Once a node has failed, some others wait for the operator, and not for time to pass.
    let blocked = |it: &Progress| it.phase == Phase::Waiting && !failed.is_empty() && !it.transient;
    let left_behind = |name| {
        desired
            .node(name)
            .is_some_and(|it| update::is_left_behind(cx, it))
            || facts.runs_without_agent(name)
    };
    let others_rest = progress.iter().all(|(name, it)| {
        matches!(it.phase, Phase::Ready | Phase::Failed) || blocked(it) || left_behind(name)
    });
    // This is also false while the probes cannot start, because a control plane is not known to serve.
    let proven = controllers::balancer::unproven(facts, desired)
        .next()
        .is_none()
        && controllers::virtual_ip::unproven(facts, desired)
            .next()
            .is_none();
    match (failed.is_empty(), others_rest) {
        (true, true) if proven && *membership == MembershipDecision::Settled => Outcome::Settled,
        (false, true) => Outcome::Stuck(failed),
        _ => Outcome::Working,
    }
}
