//! Stops a cluster in order, starts it again, or resets its nodes before it is forgotten.
//!
//! ```text
//!   stop:   workers ─> load balancers ─> control planes, one at a time in reverse order of the cluster file
//!   start:  all control planes ─> they serve ─> load balancers ─> they forward ─> workers ─> they are Ready
//!   forget: the nodes that are to be reset, all at once
//! ```
//!
//! Nodes may come back in any order. One that is unreachable is stopped or started when it returns; after the start has completed,
//! [`crate::controllers::nodes`] does that.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::health;
use crate::model::{
    BalancerFacts, Balancing, Decision, DesiredNode, DesiredState, Facts, Inputs, Observed,
    Outcome, Shutdown, ShutdownTarget, Step, StepKind, Time, WaitReason,
};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::Outage;

/// How long a start waits for unreachable nodes and for control planes that do not serve. A server with much memory takes minutes to
/// boot. After that the operator has to investigate, and the start must not block other operations.
pub const BOOT_DEADLINE_MS: u64 = 10 * 60 * 1_000;

impl Operation for Shutdown {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = rollout::next(self, cx);
        if !decision.is_complete() {
            return decision;
        }
        let names = cx.desired.nodes.iter().map(|it| &it.name);
        let offline = names.filter(|it| !cx.facts.node(it).connected).cloned();
        match self.wanted {
            ShutdownTarget::Stopped => decision
                .waits
                .extend(offline.map(WaitReason::StoppedOnReturn)),
            ShutdownTarget::Running if within_deadline(self, cx.now) => {
                return Decision::blocked_by(offline.map(WaitReason::Offline)).unwrap_or(decision);
            }
            ShutdownTarget::Running | ShutdownTarget::Forgotten => {}
        }
        decision
    }

    fn is_exclusive(&self) -> bool {
        true
    }

    /// Only a reset can fail. Stops and starts are retried indefinitely.
    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        let failed = cx.desired.nodes.iter().map(|it| &it.name).filter(|name| {
            self.wanted == ShutdownTarget::Forgotten
                && cx.facts.dirty.contains(name)
                && cx.facts.is_given_up(StepKind::Reset, name)
        });
        Some(planned.outcome(cx, false, failed))
    }
}

impl Rollout for Shutdown {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        order(cx.desired, self.wanted)
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let Inputs { facts, now, .. } = cx;
        let name = &node.name;
        let known = facts.node(&node.name);
        let done = match self.wanted {
            ShutdownTarget::Stopped if known.may_reconnect(now) => {
                return NodeState::Blocked(WaitReason::Reconnecting(name.clone()));
            }
            // An unreachable node is most likely powered off. It is waited for only while it is being stopped.
            ShutdownTarget::Stopped
                if !known.connected && !facts.is_running(StepKind::StopNode, name) =>
            {
                Some(true)
            }
            ShutdownTarget::Stopped => is_down(facts, node)
                .known()
                .map(|down| *down && !facts.busy(name)),
            ShutdownTarget::Running if !known.connected => Some(true),
            ShutdownTarget::Running => known
                .markers
                .known()
                .map(|it| !it.stopped && !facts.busy(name)),
            ShutdownTarget::Forgotten if !facts.dirty.contains(name) => Some(true),
            ShutdownTarget::Forgotten if known.connected => {
                known.markers.known().map(|_| facts.is_untouched(name))
            }
            // The node was connected when the reset was requested. If it has died since, the deadline ends the wait.
            ShutdownTarget::Forgotten if within_deadline(self, now) || known.may_reconnect(now) => {
                return NodeState::Blocked(WaitReason::Offline(name.clone()));
            }
            ShutdownTarget::Forgotten => Some(true),
        };
        match done {
            Some(true) => NodeState::Done,
            Some(false) => {
                let busy = facts
                    .busy(name)
                    .then(|| WaitReason::StepRunning(name.clone()));
                let backoff = facts.backoff(step(self.wanted, node).kind(), name, now);
                backoff
                    .or(busy)
                    .map_or(NodeState::Pending, NodeState::Blocked)
            }
            None => NodeState::Blocked(WaitReason::StateUnknown(name.clone())),
        }
    }

    /// The other nodes need not be healthy, since the whole cluster goes down or comes up.
    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        None
    }

    fn act(&self, _: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        Some(Decision::run([step(self.wanted, node)]))
    }

    /// A start waits for a quorum indefinitely, and for everything else until its deadline.
    fn health_blockers(&self, cx: Inputs<'_>, batch: &[&DesiredNode]) -> Vec<WaitReason> {
        let Some(first) = batch
            .first()
            .filter(|_| self.wanted == ShutdownTarget::Running)
        else {
            return Vec::new();
        };
        let Inputs { facts, desired, .. } = cx;
        let waits = match tier(first) {
            Tier::Etcd => return member_list_blockers(facts, desired).unwrap_or_default(),
            Tier::ControlPlane => match quorum_blockers(facts, desired) {
                Some(waits) => return waits,
                None => control_planes_not_serving(facts, desired),
            },
            Tier::Balancer => Vec::from_iter(balancers_not_ready(facts, desired)),
            Tier::Worker => nodes_not_ready(facts, desired),
        };
        if within_deadline(self, cx.now) {
            waits
        } else {
            Vec::new()
        }
    }
}

fn within_deadline(shutdown: &Shutdown, now: Time) -> bool {
    now.since(shutdown.since) < BOOT_DEADLINE_MS
}

fn step(wanted: ShutdownTarget, node: &DesiredNode) -> Step {
    let node = node.name.clone();
    match wanted {
        ShutdownTarget::Stopped => Step::StopNode { node },
        ShutdownTarget::Running => Step::StartNode { node },
        ShutdownTarget::Forgotten => Step::Reset { node },
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tier {
    Worker,
    Balancer,
    ControlPlane,
    Etcd,
}

/// A node with several roles is in the tier that others depend on most.
fn tier(node: &DesiredNode) -> Tier {
    if node.control_plane {
        Tier::ControlPlane
    } else if node.holds_etcd() {
        Tier::Etcd
    } else if node.balancer {
        Tier::Balancer
    } else {
        Tier::Worker
    }
}

/// The batches in which nodes are stopped or started. Control planes stop one at a time in reverse order, so the first in the cluster
/// file has the most recent data.
pub fn order(desired: &DesiredState, wanted: ShutdownTarget) -> Vec<Batch<'_>> {
    let of = |wanted: Tier| desired.nodes.iter().filter(move |it| tier(it) == wanted);
    let (control_planes, balancers, workers): (Vec<_>, Vec<_>, Vec<_>) = (
        of(Tier::ControlPlane).collect(),
        of(Tier::Balancer).collect(),
        of(Tier::Worker).collect(),
    );
    let etcd: Vec<_> = of(Tier::Etcd).collect();
    let groups = match wanted {
        ShutdownTarget::Running => vec![etcd, control_planes, balancers, workers],
        ShutdownTarget::Forgotten => vec![desired.nodes.iter().collect()],
        ShutdownTarget::Stopped => {
            let reversed = etcd
                .into_iter()
                .chain(control_planes)
                .rev()
                .map(|it| vec![it]);
            [workers, balancers].into_iter().chain(reversed).collect()
        }
    };
    groups.into_iter().filter(|it| !it.is_empty()).collect()
}

/// Whether the node was stopped, and nothing on it has been started by hand since.
pub fn is_down(facts: &Facts, node: &DesiredNode) -> Observed<bool> {
    let known = facts.node(&node.name);
    let Observed::Known(markers) = &known.markers else {
        return Observed::Unknown;
    };
    let runs = known.etcd_running.is(&true) || known.api_ready.is(&true);
    let balances = node.balancer && known.balancer.known().is_some_and(|it| it.running);
    Observed::Known(markers.stopped && !runs && !balances)
}

/// The member list is read linearizably, so a known list proves a quorum.
fn quorum_blockers(facts: &Facts, desired: &DesiredState) -> Option<Vec<WaitReason>> {
    member_list_blockers(facts, desired).or_else(|| {
        health::api_control_plane(facts, desired)
            .is_none()
            .then(|| vec![WaitReason::NoReadyControlPlane])
    })
}

fn member_list_blockers(facts: &Facts, desired: &DesiredState) -> Option<Vec<WaitReason>> {
    if facts.member_list().is_err() {
        let offline = desired
            .etcd_members()
            .filter(|it| !facts.node(&it.name).connected);
        let offline = offline.map(|it| WaitReason::Offline(it.name.clone()));
        return Some(
            [WaitReason::MemberListUnknown]
                .into_iter()
                .chain(offline)
                .collect(),
        );
    }
    None
}

fn control_planes_not_serving(facts: &Facts, desired: &DesiredState) -> Vec<WaitReason> {
    desired
        .control_planes()
        .filter(|it| facts.node(&it.name).connected && !health::is_usable(facts, desired, it))
        .map(|it| WaitReason::MemberNotServing {
            name: it.name.0.clone(),
        })
        .collect()
}

fn balancers_not_ready(facts: &Facts, desired: &DesiredState) -> Option<WaitReason> {
    let not_ready = |node: &DesiredNode| {
        let known = facts.node(&node.name);
        let forwards = |it: &BalancerFacts| it.running && (it.retired || !it.up.is_empty());
        // A reinstalled machine has nothing to start. Only the next apply makes it a load balancer again.
        known.connected
            && !facts.is_clean(&node.name)
            && !known.balancer.known().is_some_and(forwards)
    };
    (desired.balancing == Balancing::Managed && desired.balancers().any(not_ready))
        .then_some(WaitReason::BalancerNotReady)
}

fn nodes_not_ready(facts: &Facts, desired: &DesiredState) -> Vec<WaitReason> {
    let not_ready = |node: &&DesiredNode| {
        let known = facts.node(&node.name);
        desired.has_kubelet(node) && known.connected && !known.node_ready.is(&true)
    };
    let nodes = desired.nodes.iter().filter(not_ready);
    nodes
        .map(|it| WaitReason::NodeNotReady(it.name.clone()))
        .collect()
}
