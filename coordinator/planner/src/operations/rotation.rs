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
    Advance, ChangeKind, Context, Decision, Facts, Intent, NodeIntent, NodeName, Outcome, Rotation,
    SideStep, Stage, Time, WaitingOn,
};
use crate::progress::Progress;
use crate::safety::quorum;
use std::collections::{BTreeMap, BTreeSet};

/// The decision of the active or suspended rotation. It is empty if there is none.
pub fn next(facts: &Facts, intent: &Intent, now: Time) -> Decision {
    let cx = Context { facts, intent, now };
    intent.rotation().map(|it| it.next(cx)).unwrap_or_default()
}

impl Operation for Rotation {
    fn next(&self, cx: Context<'_>) -> Decision {
        if let Some(wait) = Decision::blocked_by(reachable::reconnecting(cx)) {
            return wait;
        }
        let (decision, advance) = match self.stage {
            Stage::Accept => (accept(cx, self), Advance::To(Stage::Switch)),
            Stage::Switch if self.other.is_some() => (switch(cx), Advance::To(Stage::Soak)),
            Stage::Switch => (switch(cx), Advance::To(Stage::Drop)),
            Stage::Soak => (soak(cx, self), Advance::To(Stage::Drop)),
            Stage::Drop => (drop_names(cx), Advance::To(Stage::Retire)),
            Stage::Retire => (Decision::wait(balancer_blockers(cx)), Advance::Complete),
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

    fn is_exclusive(&self) -> bool {
        false
    }

    /// A dedicated load balancer that came back empty is reinstalled, because the rotation may depend on it.
    fn allows_step(&self, cx: Context<'_>, step: &SideStep) -> bool {
        let installs = matches!(step, SideStep::Preflight { .. } | SideStep::Install { .. });
        let dedicated = |node: &NodeIntent| node.balancer && !node.runs_workloads();
        step.kind().properties().during_rotation
            || (installs && cx.intent.node(step.subject()).is_some_and(dedicated))
    }

    fn change_blocker(&self, kind: ChangeKind) -> Option<WaitingOn> {
        match kind {
            ChangeKind::DropGhost | ChangeKind::DropStray => None,
            ChangeKind::Found | ChangeKind::Join | ChangeKind::Leave | ChangeKind::Recover => {
                Some(WaitingOn::RotationInProgress)
            }
        }
    }

    fn report(
        &self,
        cx: Context<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        planned.report_waits(progress);
        for node in reachable::away(cx.facts, cx.intent) {
            progress.insert(
                node,
                Progress::waiting("cannot be reached; brought along when it returns"),
            );
        }
    }

    fn outcome(&self, cx: Context<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.certificate_outcome(cx))
    }
}

/// Updates the certificates' SANs, and waits for the load balancers. Every stage except the last begins with this.
fn prepare(cx: Context<'_>) -> Decision {
    let mut decision = Decision::wait(balancer_blockers(cx));
    decision.merge(control_planes::update_sans(cx));
    decision
}

/// Adds the new name and probes the new address. No client is affected yet, so a rollback only has to drop the name.
fn accept(cx: Context<'_>, rotation: &Rotation) -> Decision {
    let Context { facts, intent, .. } = cx;
    prepare(cx).then(|| {
        let present = reachable::members(facts, intent).len();
        let needed = quorum::quorum(intent.members().count());
        if present < needed {
            return Decision::wait([WaitingOn::TooFewControlPlanes { present, needed }]);
        }
        let nodes = reachable::nodes(facts, intent).into_iter();
        let unprobed =
            nodes.filter(|node| rotation.other.is_some() && !facts.proven.contains(node));
        Decision::run(unprobed.map(|node| SideStep::Probe { node }))
    })
}

/// Updates everything that can be reached. Later stages repeat this, which corrects any drift.
fn switch(cx: Context<'_>) -> Decision {
    prepare(cx).then(|| references::update(cx))
}

fn soak(cx: Context<'_>, rotation: &Rotation) -> Decision {
    switch(cx).then(|| {
        let away = reachable::away(cx.facts, cx.intent).into_iter();
        let away = away
            .filter(|_| !rotation.without_absent)
            .map(WaitingOn::Unreachable);
        Decision::wait(
            away.chain(soak_blocker(cx.facts, rotation, cx.now).filter(|_| !rotation.hurry)),
        )
    })
}

fn soak_blocker(facts: &Facts, rotation: &Rotation, now: Time) -> Option<WaitingOn> {
    let address = rotation.other.as_ref()?.to_string();
    match facts.quiet_since {
        None => Some(WaitingOn::OldEndpointInUse {
            address,
            by: facts.dialers.clone(),
        }),
        Some(since) if now.since(since) < rotation.soak_ms => Some(WaitingOn::Soaking {
            remaining_ms: rotation.soak_ms - now.since(since),
        }),
        Some(_) => None,
    }
}

fn drop_names(cx: Context<'_>) -> Decision {
    let mut decision = prepare(cx);
    if decision.is_idle() {
        return references::update(cx);
    }
    // The API objects only lose a name that nothing reads before the next upgrade, so they need not wait for the certificates.
    decision.merge(references::update_objects(cx));
    decision
}

/// Why the load balancers are not ready for the current stage. Their own controller configures them.
fn balancer_blockers(cx: Context<'_>) -> Vec<WaitingOn> {
    let Context { facts, intent, .. } = cx;
    let mut waits = Vec::new();
    let mut served = intent.balancers().next().is_none() || !balancer::needs_balancer(intent);
    for node in intent
        .balancers()
        .filter(|it| facts.node(&it.name).connected)
    {
        match facts.node(&node.name).balancer.known() {
            Some(balancer) if balancer.running && balancer.current => served = true,
            Some(_) if balancer::is_abandoned(facts, intent, &node.name) => {}
            Some(_) | None => waits.push(WaitingOn::BalancerOutdated(node.name.clone())),
        }
    }
    if !served && waits.is_empty() {
        waits.push(WaitingOn::BalancerNotReady);
    }
    waits
}

/// Of the nodes that were away when the endpoint moved: those that have all that they missed.
pub fn caught_up(facts: &Facts, intent: &Intent) -> BTreeSet<NodeName> {
    let wanted = intent.endpoint.address.to_string();
    let proxy = |name: &NodeName| {
        let objects = facts.objects.known();
        objects
            .filter(|it| !it.proxy.is_empty())
            .and_then(|it| it.proxies.get(name))
            .is_none_or(|held| held == &wanted)
    };
    let caught_up = |name: &&NodeName| match intent.node(name) {
        None => true,
        Some(node) => {
            facts.node(name).connected
                && (!node.member || sans::complete(facts, intent, node) == Some(true))
                && references::node_is_current(facts, intent, name) == Some(true)
                && proxy(name)
        }
    };
    facts.behind.iter().filter(caught_up).cloned().collect()
}

/// Whether one of them is back, as a part of the cluster still. A machine that came back empty is to join anew: a repair has nothing to do
/// there, and would be begun again and again.
pub fn returned(facts: &Facts, intent: &Intent) -> bool {
    let is_part = |name: &NodeName| {
        let node = intent.node(name);
        facts.node(name).marks.known().is_some()
            && node.is_some_and(|node| reachable::present(facts, node))
    };
    facts.behind.iter().any(is_part)
}
