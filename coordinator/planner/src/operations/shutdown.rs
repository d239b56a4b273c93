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
    BalancerFacts, Balancing, Context, Decision, Distribution, Facts, Intent, NodeIntent, Observed,
    Outcome, Shutdown, SideStep, StepKind, Time, WaitingOn, Wanted,
};
use crate::rollout::{self, Batch, NodeState, Rollout};

/// How long a start waits for unreachable nodes and for control planes that do not serve. A server with much memory takes minutes to
/// boot. After that the operator has to investigate, and the start must not block other operations.
pub const AWAITED_MS: u64 = 10 * 60 * 1_000;

impl Operation for Shutdown {
    fn next(&self, cx: Context<'_>) -> Decision {
        let mut decision = rollout::next(self, cx);
        if !decision.is_complete() {
            return decision;
        }
        let names = cx.intent.nodes.iter().map(|it| &it.name);
        let offline = names.filter(|it| !cx.facts.node(it).connected).cloned();
        match self.wanted {
            Wanted::Stopped => decision
                .waits
                .extend(offline.map(WaitingOn::StoppedOnReturn)),
            Wanted::Running if within_deadline(self, cx.now) => {
                return Decision::blocked_by(offline.map(WaitingOn::Offline)).unwrap_or(decision);
            }
            Wanted::Running | Wanted::Forgotten => {}
        }
        decision
    }

    fn is_exclusive(&self) -> bool {
        true
    }

    /// Only a reset can fail. Stops and starts are retried indefinitely.
    fn outcome(&self, cx: Context<'_>, planned: Planned<'_>) -> Option<Outcome> {
        let failed = cx.intent.nodes.iter().map(|it| &it.name).filter(|name| {
            self.wanted == Wanted::Forgotten
                && cx.facts.dirty.contains(name)
                && cx.facts.is_given_up(StepKind::Reset, name)
        });
        Some(planned.outcome(cx, false, failed))
    }
}

impl Rollout for Shutdown {
    fn batches<'a>(&self, cx: Context<'a>) -> Vec<Batch<'a>> {
        order(cx.intent, self.wanted)
    }

    fn state(&self, cx: Context<'_>, node: &NodeIntent) -> NodeState {
        let Context { facts, now, .. } = cx;
        let (name, known) = (&node.name, facts.node(&node.name));
        let done = match self.wanted {
            Wanted::Stopped if known.is_awaited(now) => {
                return NodeState::Blocked(WaitingOn::Reconnecting(name.clone()));
            }
            // An unreachable node is most likely powered off. It is waited for only while it is being stopped.
            Wanted::Stopped if !known.connected && !facts.is_running(StepKind::StopNode, name) => {
                Some(true)
            }
            Wanted::Stopped => is_down(facts, node)
                .known()
                .map(|down| *down && !facts.busy(name)),
            Wanted::Running if !known.connected => Some(true),
            Wanted::Running => known
                .marks
                .known()
                .map(|it| !it.stopped && !facts.busy(name)),
            Wanted::Forgotten if !facts.dirty.contains(name) => Some(true),
            Wanted::Forgotten if known.connected => {
                known.marks.known().map(|_| facts.is_clean(name))
            }
            // The node was connected when the reset was requested. If it has died since, the deadline ends the wait.
            Wanted::Forgotten if within_deadline(self, now) || known.is_awaited(now) => {
                return NodeState::Blocked(WaitingOn::Offline(name.clone()));
            }
            Wanted::Forgotten => Some(true),
        };
        match done {
            Some(true) => NodeState::Done,
            Some(false) => NodeState::Pending,
            None => NodeState::Blocked(WaitingOn::StateUnknown(name.clone())),
        }
    }

    /// The other nodes need not be healthy, since the whole cluster goes down or comes up.
    fn admission_blocker(&self, cx: Context<'_>, node: &NodeIntent) -> Option<WaitingOn> {
        let name = &node.name;
        let busy = cx
            .facts
            .busy(name)
            .then(|| WaitingOn::StepRunning(name.clone()));
        cx.facts
            .backoff(step(self.wanted, node).kind(), name, cx.now)
            .or(busy)
    }

    fn act(&self, _: Context<'_>, node: &NodeIntent) -> Option<Decision> {
        Some(Decision::run([step(self.wanted, node)]))
    }

    /// A start waits for a quorum indefinitely, and for everything else until its deadline.
    fn health_blockers(&self, cx: Context<'_>, batch: &[&NodeIntent]) -> Vec<WaitingOn> {
        let Some(first) = batch.first().filter(|_| self.wanted == Wanted::Running) else {
            return Vec::new();
        };
        let Context { facts, intent, now } = cx;
        let waits = match tier(first) {
            Tier::ControlPlane => match quorum_blockers(facts, intent) {
                Some(waits) => return waits,
                None => control_planes_not_serving(facts, intent),
            },
            Tier::Balancer => Vec::from_iter(balancers_not_ready(facts, intent)),
            Tier::Worker => nodes_not_ready(facts, intent),
        };
        if within_deadline(self, now) {
            waits
        } else {
            Vec::new()
        }
    }
}

fn within_deadline(shutdown: &Shutdown, now: Time) -> bool {
    now.since(shutdown.since) < AWAITED_MS
}

fn step(wanted: Wanted, node: &NodeIntent) -> SideStep {
    let node = node.name.clone();
    match wanted {
        Wanted::Stopped => SideStep::StopNode { node },
        Wanted::Running => SideStep::StartNode { node },
        Wanted::Forgotten => SideStep::Reset { node },
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tier {
    Worker,
    Balancer,
    ControlPlane,
}

/// By what others need of it. A load balancer that works too has to run before workers can.
fn tier(node: &NodeIntent) -> Tier {
    if node.member {
        Tier::ControlPlane
    } else if node.balancer {
        Tier::Balancer
    } else {
        Tier::Worker
    }
}

/// Who is stopped or started together, one group after the other. Members stop one by one, the first of the file last, so that whoever
/// reads it knows which etcd has seen the most.
pub fn order(intent: &Intent, wanted: Wanted) -> Vec<Batch<'_>> {
    let of = |wanted: Tier| intent.nodes.iter().filter(move |it| tier(it) == wanted);
    let (control_planes, balancers, workers): (Vec<_>, Vec<_>, Vec<_>) = (
        of(Tier::ControlPlane).collect(),
        of(Tier::Balancer).collect(),
        of(Tier::Worker).collect(),
    );
    let groups = match wanted {
        Wanted::Running => vec![control_planes, balancers, workers],
        Wanted::Forgotten => vec![intent.nodes.iter().collect()],
        Wanted::Stopped => {
            let reversed = control_planes.into_iter().rev().map(|it| vec![it]);
            [workers, balancers].into_iter().chain(reversed).collect()
        }
    };
    groups.into_iter().filter(|it| !it.is_empty()).collect()
}

/// Whether nothing of the cluster runs there: it was stopped in order, and nobody has started it by hand since.
pub fn is_down(facts: &Facts, node: &NodeIntent) -> Observed<bool> {
    let known = facts.node(&node.name);
    let Observed::Known(marks) = &known.marks else {
        return Observed::Unknown;
    };
    let runs = known.etcd_running.is(&true) || known.api_ready.is(&true);
    let balances = node.balancer && known.balancer.known().is_some_and(|it| it.running);
    Observed::Known(marks.stopped && !runs && !balances)
}

/// The member list is read linearizably, so a known list proves a quorum.
fn quorum_blockers(facts: &Facts, intent: &Intent) -> Option<Vec<WaitingOn>> {
    if facts.member_list().is_err() {
        let offline = intent
            .members()
            .filter(|it| !facts.node(&it.name).connected);
        let offline = offline.map(|it| WaitingOn::Offline(it.name.clone()));
        return Some(
            [WaitingOn::MemberListUnknown]
                .into_iter()
                .chain(offline)
                .collect(),
        );
    }
    health::api_member(facts, intent)
        .is_none()
        .then(|| vec![WaitingOn::NoHealthyMember])
}

fn control_planes_not_serving(facts: &Facts, intent: &Intent) -> Vec<WaitingOn> {
    intent
        .members()
        .filter(|it| facts.node(&it.name).connected && !health::is_usable(facts, intent, it))
        .map(|it| WaitingOn::MemberNotServing {
            name: it.name.0.clone(),
        })
        .collect()
}

fn balancers_not_ready(facts: &Facts, intent: &Intent) -> Option<WaitingOn> {
    let not_ready = |node: &NodeIntent| {
        let known = facts.node(&node.name);
        let forwards = |it: &BalancerFacts| it.running && (it.retired || !it.up.is_empty());
        // A reinstalled machine has nothing to start. Only the next apply makes it a load balancer again.
        known.connected
            && !facts.is_clean(&node.name)
            && !known.balancer.known().is_some_and(forwards)
    };
    (intent.balancing == Balancing::Managed && intent.balancers().any(not_ready))
        .then_some(WaitingOn::BalancerNotReady)
}

fn nodes_not_ready(facts: &Facts, intent: &Intent) -> Vec<WaitingOn> {
    let not_ready = |node: &&NodeIntent| {
        let known = facts.node(&node.name);
        intent.distribution == Distribution::Kubeadm
            && node.runs_workloads()
            && known.connected
            && !known.node_ready.is(&true)
    };
    let nodes = intent.nodes.iter().filter(not_ready);
    nodes
        .map(|it| WaitingOn::NodeNotReady(it.name.clone()))
        .collect()
}
