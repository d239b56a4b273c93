//! A drill takes one part of the cluster down for a bounded time, while another node measures the effect on clients.
//!
//! ```text
//!   all healthy ─> the observer writes through the endpoint ─> the part goes down and comes back ─> the writes are verified
//! ```
//!
//! The preconditions are checked again just before the part goes down. The part's own node restores it, so that does not depend on the
//! coordinator.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::controllers::virtual_ip;
use crate::health::{self, balancers, reachable};
use crate::model::{
    Advance, BalancerFacts, Balancing, Decision, DesiredNode, DesiredState, Drill, DrillTarget,
    Facts, Inputs, NodeName, Outcome, Step, StepKind, StoragePurpose, WaitReason,
};
use crate::safety::{self, storage};

/// How long a drill may wait to start. A member recovers from a brief disturbance within this time, and a later start would surprise the
/// operator.
const START_DEADLINE_MS: u64 = 30_000;

impl Operation for Drill {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        use Status::{Ended, Pending, Running};
        let node = self.node.clone();
        let measuring = status(cx.facts, self, StepKind::Measure, self.measured);
        let down = status(cx.facts, self, StepKind::TakeDown, self.returned);
        match (measuring, down) {
            (Pending, Pending) => {
                let via = self.observer.clone();
                let mut decision = if_safe(cx, self, Step::Measure { node, via });
                if cx.now.since(self.since) >= START_DEADLINE_MS {
                    decision.steps.clear();
                    decision.advance = Some(Advance::Complete);
                }
                decision
            }
            (Running, Pending) if self.answered && self.part != DrillTarget::Pod => {
                if_safe(cx, self, Step::TakeDown { node })
            }
            (Running, _) => Decision::wait([WaitReason::StepRunning(self.observer.clone())]),
            (_, Running) => Decision::wait([WaitReason::StepRunning(node)]),
            (Ended, Pending | Ended) | (Pending, Ended) => {
                Decision::default().advance_if_idle(Advance::Complete)
            }
        }
    }

    /// A volume moves only if the policy for dead nodes acts.
    fn is_exclusive(&self) -> bool {
        self.part != DrillTarget::Volume
    }

    /// A drill always completes. The engine then judges whether it succeeded.
    fn outcome(&self, _: Inputs<'_>, _: Planned<'_>) -> Option<Outcome> {
        Some(Outcome::Working)
    }
}

enum Status {
    Pending,
    Running,
    Ended,
}

/// A step that failed counts as ended, because a drill is never retried.
fn status(facts: &Facts, drill: &Drill, kind: StepKind, done: bool) -> Status {
    if facts.is_running(kind, &drill.node) {
        Status::Running
    } else if done || facts.failure(kind, &drill.node).is_some() {
        Status::Ended
    } else {
        Status::Pending
    }
}

fn if_safe(cx: Inputs<'_>, drill: &Drill, step: Step) -> Decision {
    Decision::blocked_by(blockers(cx.facts, cx.desired, drill))
        .or_else(|| {
            storage::check(cx, &drill.node, StoragePurpose::Stop).filter(|_| takes_node(drill))
        })
        .unwrap_or_else(|| Decision::run([step]))
}

/// Every reason not to run the drill now. A drill is optional, so it requires all members to be healthy.
pub fn blockers(facts: &Facts, desired: &DesiredState, drill: &Drill) -> Vec<WaitReason> {
    let Some(node) = desired.node(&drill.node) else {
        return vec![WaitReason::NodeLost(drill.node.clone())];
    };
    let mut blockers = Vec::new();
    for name in [&drill.node, &drill.observer] {
        if !facts.node(name).connected {
            blockers.push(WaitReason::Offline(name.clone()));
        }
    }
    blockers.dedup();
    let members = match facts.member_list() {
        Ok(members) => members,
        Err(wait) => {
            blockers.push(wait);
            return blockers;
        }
    };
    if takes_member(drill, node) {
        blockers.extend(safety::outage::costs_quorum(facts, node));
    }
    if drill.part.cuts_network() {
        blockers.extend(safety::outage::costs_coordinators(facts, &node.name));
    }
    blockers.extend(safety::problems(members));
    blockers.extend(unready_api_servers(facts, desired));
    blockers.extend(outdated_balancer(Inputs::new(facts, desired, drill.since)));
    if !drill.accept_downtime {
        blockers.extend(downtime(facts, desired, drill, node));
    }
    blockers
}

fn takes_node(drill: &Drill) -> bool {
    drill.part == DrillTarget::Node || drill.part.cuts_network()
}

fn takes_member(drill: &Drill, node: &DesiredNode) -> bool {
    node.is_server() && (drill.part == DrillTarget::ControlPlane || takes_node(drill))
}

fn takes_balancer(drill: &Drill, node: &DesiredNode) -> bool {
    node.balancer && (drill.part == DrillTarget::LoadBalancer || takes_node(drill))
}

/// The control planes whose API server does not serve, which can happen while etcd is healthy.
fn unready_api_servers(facts: &Facts, desired: &DesiredState) -> Vec<WaitReason> {
    let silent = desired
        .control_planes()
        .filter(|it| desired.runs_static_pods(it))
        .filter(|it| health::serves(facts, desired, it) != Some(true));
    silent
        .map(|it| WaitReason::ApiNotReady(it.name.clone()))
        .collect()
}

/// The first load balancer or local proxy that lacks a control plane, or is being changed. Controllers take one out between operations
/// too, to restart it for its external etcd.
fn outdated_balancer(cx: Inputs<'_>) -> Option<WaitReason> {
    let kinds = [StepKind::ConfigureBalancer, StepKind::ConfigureLocalProxy];
    let changing = cx.facts.running.iter().find(|it| kinds.contains(&it.kind));
    let serving = reachable::control_planes(cx.facts, cx.desired);
    let lacks = |it: &BalancerFacts| serving.iter().any(|node| !it.members.contains(&node.name));
    let lacking = balancers::forwarding(cx).find(|(_, it)| lacks(it));
    let node = changing.map(|it| &it.subject).or(lacking.map(|it| it.0))?;
    Some(WaitReason::BalancerOutdated(node.clone()))
}

/// Whether clients would have no way to reach the cluster during the drill.
fn downtime(
    facts: &Facts,
    desired: &DesiredState,
    drill: &Drill,
    node: &DesiredNode,
) -> Option<WaitReason> {
    let host = &desired.endpoint.address.host;
    let is_endpoint = |it: &DesiredNode| *host == it.address || *host == it.name.0;
    let serves = match desired.balancing {
        Balancing::Managed => takes_balancer(drill, node),
        Balancing::None | Balancing::External => takes_member(drill, node),
    };
    // With stacked etcd, the quorum already protects the last control plane.
    if takes_member(drill, node) && !node.holds_etcd() && desired.control_planes().count() == 1 {
        return Some(WaitReason::LastControlPlane(node.name.clone()));
    }
    if is_endpoint(node) && serves {
        return Some(WaitReason::NodeIsEndpoint(node.name.clone()));
    }
    // Clients of a virtual IP reach only a load balancer that can take the address over.
    let floats = desired.virtual_ip.is_some() && !desired.nodes.iter().any(is_endpoint);
    let forwards = |it: &DesiredNode| {
        it.name != node.name
            && health::forwards(facts, it)
            && (!floats || facts.node(&it.name).runs_keepalived())
    };
    let balances = desired.balancing == Balancing::Managed && takes_balancer(drill, node);
    (balances && !desired.balancers().any(forwards))
        .then(|| WaitReason::LastBalancer(node.name.clone()))
}

/// The load balancer that has the virtual IP.
pub fn virtual_ip_holder(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    Some(virtual_ip::holders(facts, desired).first()?.name.clone())
}

/// The node whose loss affects clients most, which is etcd's leader.
pub fn default_target(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let members = facts.members();
    let leader = members
        .iter()
        .find_map(|it| Some(it.health.known()?.leader));
    let leader = members.iter().find(|it| Some(it.id) == leader)?;
    desired
        .by_peer_url(&leader.peer_url)
        .map(|it| it.name.clone())
}

/// A serving control plane other than `node`. Load balancers and etcd's leader are busier, and are chosen last.
pub fn observer(
    facts: &Facts,
    desired: &DesiredState,
    node: Option<&NodeName>,
) -> Option<NodeName> {
    let leader = default_target(facts, desired);
    let serves =
        |it: &&DesiredNode| Some(&it.name) != node && health::is_usable(facts, desired, it);
    let load = |it: &&DesiredNode| (it.balancer, Some(&it.name) == leader.as_ref());
    let observer = desired.control_planes().filter(serves).min_by_key(load)?;
    Some(observer.name.clone())
}
