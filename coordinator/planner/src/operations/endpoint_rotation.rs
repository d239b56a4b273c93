//! Moves a running cluster to another endpoint without losing requests: accept, switch, soak, drop, retire.
//!
//! The stored stage limits how far the rotation may go. The steps within a stage follow from the facts. An unreachable node blocks
//! nothing before the drop stage, and is updated when it returns.

mod control_planes;
pub mod references;
#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::controllers::balancer;
use crate::health::{reachable, sans};
use crate::model::{
    Advance, ChangeKind, Decision, DesiredNode, DesiredState, EndpointRotation,
    EndpointRotationStage, Facts, Inputs, NodeName, Step, Time, WaitReason,
};
use crate::progress::Progress;
use crate::safety::quorum;
use std::collections::{BTreeMap, BTreeSet};

/// The decision of the active or suspended rotation. It is empty if there is none.
pub fn next(facts: &Facts, desired: &DesiredState, now: Time) -> Decision {
    let cx = Inputs::new(facts, desired, now);
    desired
        .endpoint_rotation()
        .map(|it| it.next(cx))
        .unwrap_or_default()
}

impl Operation for EndpointRotation {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        if let Some(wait) = Decision::blocked_by(reachable::reconnecting(cx)) {
            return wait;
        }
        let (decision, advance) = match self.stage {
            EndpointRotationStage::Accept => {
                (accept(cx, self), Advance::To(EndpointRotationStage::Switch))
            }
            EndpointRotationStage::Switch if self.previous.is_some() => {
                (switch(cx), Advance::To(EndpointRotationStage::Soak))
            }
            EndpointRotationStage::Switch => (switch(cx), Advance::To(EndpointRotationStage::Drop)),
            EndpointRotationStage::Soak => {
                (soak(cx, self), Advance::To(EndpointRotationStage::Drop))
            }
            EndpointRotationStage::Drop => {
                (drop_names(cx), Advance::To(EndpointRotationStage::Retire))
            }
            EndpointRotationStage::Retire => {
                (Decision::wait(balancer_blockers(cx)), Advance::Complete)
            }
        };
        let mut decision = decision.advance_if_idle(advance);
        // The effect of a running step has not been observed yet. That includes a step from before a rollback.
        if cx
            .facts
            .running
            .iter()
            .any(|run| run.kind.properties().moves_endpoint)
        {
            decision.advance = None;
        }
        decision.steps.retain(|step| cx.can_start(step));
        decision
    }

    /// A dedicated load balancer that came back empty is reinstalled, because the rotation may depend on it.
    fn allows_step(&self, cx: Inputs<'_>, step: &Step) -> bool {
        let installs = matches!(step, Step::Preflight { .. } | Step::Install { .. });
        let dedicated = |node: &DesiredNode| node.balancer && !node.runs_workloads();
        step.kind().properties().during_endpoint_rotation
            || (installs && cx.desired.node(step.subject()).is_some_and(dedicated))
    }

    fn change_blocker(&self, kind: ChangeKind) -> Option<WaitReason> {
        match kind {
            ChangeKind::RemoveStale | ChangeKind::RemoveOrphan => None,
            ChangeKind::Bootstrap | ChangeKind::Join | ChangeKind::Remove | ChangeKind::Recover => {
                Some(WaitReason::EndpointRotationInProgress)
            }
        }
    }

    fn report(
        &self,
        cx: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_waits(progress);
        for node in reachable::unreachable(cx.facts, cx.desired) {
            progress.insert(
                node,
                Progress::waiting("cannot be reached; it is updated when it returns"),
            );
        }
    }
}

/// Updates the certificates' SANs, and waits for the load balancers. Every stage except the last begins with this.
fn prepare(cx: Inputs<'_>) -> Decision {
    let mut decision = Decision::wait(balancer_blockers(cx));
    decision.merge(control_planes::update_sans(cx));
    decision
}

/// Adds the new name and probes the new address. No client is affected yet, so a rollback only has to drop the name.
fn accept(cx: Inputs<'_>, rotation: &EndpointRotation) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    prepare(cx).then(|| {
        let present = reachable::control_planes(facts, desired).len();
        let needed = quorum::quorum(desired.control_planes().count());
        if present < needed {
            return Decision::wait([WaitReason::TooFewControlPlanes { present, needed }]);
        }
        let nodes = reachable::nodes(facts, desired).into_iter();
        let unprobed =
            nodes.filter(|node| rotation.previous.is_some() && !facts.probed.contains(node));
        Decision::run(unprobed.map(|node| Step::Probe { node }))
    })
}

/// Updates everything that can be reached. Later stages repeat this, which corrects any drift.
fn switch(cx: Inputs<'_>) -> Decision {
    prepare(cx).then(|| references::update(cx))
}

/// Updates the SANs and then the references, without regard to the load balancers.
pub(super) fn update_nodes(cx: Inputs<'_>) -> Decision {
    control_planes::update_sans(cx).then(|| references::update(cx))
}

fn soak(cx: Inputs<'_>, rotation: &EndpointRotation) -> Decision {
    switch(cx).then(|| {
        let away = reachable::unreachable(cx.facts, cx.desired).into_iter();
        let away = away
            .filter(|_| !rotation.without_absent)
            .map(WaitReason::Unreachable);
        Decision::wait(
            away.chain(soak_blocker(cx.facts, rotation, cx.now).filter(|_| !rotation.skip_soak)),
        )
    })
}

fn soak_blocker(facts: &Facts, rotation: &EndpointRotation, now: Time) -> Option<WaitReason> {
    let address = rotation.previous.as_ref()?.to_string();
    match facts.old_endpoint_unused_since {
        None => Some(WaitReason::OldEndpointInUse {
            address,
            by: facts.old_endpoint_clients.clone(),
        }),
        Some(since) if now.since(since) < rotation.soak_ms => Some(WaitReason::Soaking {
            remaining_ms: rotation.soak_ms - now.since(since),
        }),
        Some(_) => None,
    }
}

fn drop_names(cx: Inputs<'_>) -> Decision {
    let mut decision = prepare(cx);
    if decision.is_idle() {
        return references::update(cx);
    }
    // The API objects only lose a name that nothing reads before the next upgrade, so they need not wait for the certificates.
    decision.merge(references::update_objects(cx));
    decision
}

/// Why the load balancers are not ready for the current stage. Their own controller configures them.
fn balancer_blockers(cx: Inputs<'_>) -> Vec<WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let mut waits = Vec::new();
    let mut served = desired.balancers().next().is_none() || !balancer::needs_balancer(desired);
    for node in desired
        .balancers()
        .filter(|it| facts.node(&it.name).connected)
    {
        match facts.node(&node.name).balancer.known() {
            Some(balancer) if balancer.running && balancer.current => served = true,
            Some(_) if balancer::is_abandoned(facts, desired, &node.name) => {}
            Some(_) | None => waits.push(WaitReason::BalancerOutdated(node.name.clone())),
        }
    }
    if !served && waits.is_empty() {
        waits.push(WaitReason::BalancerNotReady);
    }
    waits
}

/// The nodes that missed a rotation and have been updated since.
pub fn caught_up(facts: &Facts, desired: &DesiredState) -> BTreeSet<NodeName> {
    let wanted = desired.node_endpoint().to_string();
    let proxy = |name: &NodeName| {
        let objects = facts.objects.known();
        objects
            .filter(|it| !it.proxy.is_empty())
            .and_then(|it| it.proxies.get(name))
            // A pod without a recorded address started with the proxy's, which no rotation changes.
            .is_none_or(|held| held == &wanted || (held.is_empty() && desired.node_local))
    };
    let caught_up = |name: &&NodeName| match desired.node(name) {
        None => true,
        Some(node) => {
            facts.node(name).connected
                && (!node.control_plane || sans::has_wanted(facts, desired, node) == Some(true))
                && references::node_is_current(facts, desired, name) == Some(true)
                && proxy(name)
        }
    };
    facts
        .missed_endpoint_rotation
        .iter()
        .filter(caught_up)
        .cloned()
        .collect()
}

/// Whether a node that missed a rotation is reachable again and still part of the cluster. A machine that came back empty must join
/// again; a repair would find nothing to do there and would restart forever.
pub fn needs_repair(facts: &Facts, desired: &DesiredState) -> bool {
    let has_joined = |name: &NodeName| {
        let node = desired.node(name);
        facts.node(name).markers.known().is_some()
            && node.is_some_and(|node| reachable::present(facts, node))
    };
    facts.missed_endpoint_rotation.iter().any(has_joined)
}
