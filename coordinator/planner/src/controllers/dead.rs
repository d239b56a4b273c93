//! Detects dead nodes and applies the cluster file's `deadNodes` policy, which is off by default.
//!
//! A node is dead when independent signals have all been absent for the configured time: its agent, its kubelet's lease, its etcd member's
//! peer connections and, with fencing, its calls to the witnesses. An unknown signal does not count as absent.
//!
//! A partitioned coordinator would see many nodes as dead. So nothing is done unless the silent nodes are a minority and enough healthy
//! ones remain.

mod signals;
#[cfg(test)]
mod tests;

use crate::health;
use crate::model::{
    DeadNodePolicy, DesiredNode, DesiredState, Facts, Inputs, NodeName, OutOfService, Role,
    RunningStep, Step, StepKind, StoragePurpose, Time, WaitReason,
};
use crate::safety::{quorum, storage};
use signals::doubts;

/// How many nodes the control planes watch at once. Each costs three reads, twice a second.
const MAX_WATCHED: usize = 16;

/// A node becomes a suspect after three missed heartbeats. Its lease is timed from then on, so any delay here delays the failover of its
/// pods.
pub const SUSPECT_MS: u64 = 3_000;
/// An isolated node freezes its pods this long before it counts as dead. The time is for clock drift, load and the age of reports.
const FENCE_MARGIN_MS: u64 = 6_000;
/// With `fence`, a node first needs several attempts to be sure that it is isolated.
pub const MIN_FENCED_AFTER_MS: u64 = 18_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeLiveness {
    /// The node's agent is silent.
    Silent,
    Dead,
    OutOfService,
}

/// The controller's decision for one round.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Dead {
    pub steps: Vec<Step>,
    pub states: Vec<(NodeName, NodeLiveness)>,
    pub waits: Vec<WaitReason>,
    /// A node to remove from the cluster, as `quorate node remove --dead` would.
    pub purge: Option<NodeName>,
    /// The storage check for a purge. It runs at rest, because a removal that waits for storage would block every other operation.
    pub storage_check: Option<Step>,
}

pub fn next(facts: &Facts, desired: &DesiredState, now: Time) -> Dead {
    let cx = Inputs::new(facts, desired, now);
    let mut dead = Dead::default();
    let mut to_taint = Vec::new();
    let mut tainted = Vec::new();
    for node in kubernetes_nodes(desired) {
        if let Some(out) = facts.out_of_service.get(&node.name) {
            dead.states
                .push((node.name.clone(), NodeLiveness::OutOfService));
            match comeback(facts, node, out) {
                Comeback::Absent => {
                    let life = &facts.node(&node.name).liveness;
                    let object = life.object.known().filter(|_| !life.has_no_object);
                    let unfinished = object.is_some_and(|it| !it.tainted || it.to_force_delete > 0);
                    let still_dead = is_enabled(desired) && doubts(cx, node).is_empty();
                    if unfinished && still_dead {
                        to_taint.push(node);
                    } else if (object.is_some() || life.has_no_object) && still_dead {
                        tainted.push(node);
                    }
                }
                Comeback::Pending(wait) => dead.waits.push(wait),
                Comeback::Complete => {
                    dead.schedule(cx, node, |node, via| Step::UntaintNode { node, via })
                }
            }
        } else if is_suspect(facts, desired, node) {
            let doubts = doubts(cx, node);
            let state = match doubts.is_empty() {
                true => NodeLiveness::Dead,
                false => NodeLiveness::Silent,
            };
            if doubts.is_empty() {
                to_taint.push(node);
            }
            dead.states.push((node.name.clone(), state));
            dead.waits.extend(doubts);
        } else if is_unarmed(facts, desired, node) {
            dead.waits
                .push(WaitReason::FencingNotArmed(node.name.clone()));
        }
    }
    let to_purge = tainted.into_iter().find(|it| is_due_for_purge(cx, it));
    if to_taint.is_empty() && to_purge.is_none() {
        return dead;
    }
    let cluster_blockers = cluster_blockers(facts, desired);
    if cluster_blockers.is_empty() {
        if let Some(node) = to_purge {
            dead.request_purge(cx, &node.name);
        }
        // Taint one node per round, so that the healthy nodes are counted again after each.
        for node in to_taint {
            if dead.steps.is_empty() {
                dead.schedule(cx, node, |node, via| Step::TaintNode { node, via });
            }
        }
    }
    dead.waits.extend(cluster_blockers);
    dead
}

/// Only silence that this coordinator has observed counts, so a restart resets the timer.
fn is_due_for_purge(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let desired = cx.desired;
    let policy = &desired.dead_nodes;
    let silent = cx.facts.node(&node.name).liveness.silent_since.known();
    let silent_ms = silent.copied().flatten().map(|since| cx.now.since(since));
    policy.policy == DeadNodePolicy::Purge
        && !desired.is_being_removed(&node.name)
        && silent_ms.is_some_and(|it| it >= policy.after_ms + policy.purge_after_ms)
}

impl Dead {
    /// The nodes that only need a new boot to return to service.
    pub fn to_reboot(&self) -> impl Iterator<Item = NodeName> {
        let nodes = self.states.iter().map(|(node, _)| node.clone());
        nodes.filter(|node| self.waits.contains(&WaitReason::RebootFirst(node.clone())))
    }

    fn request_purge(&mut self, cx: Inputs<'_>, node: &NodeName) {
        match storage::check(cx, node, StoragePurpose::Ask) {
            None => self.purge = Some(node.clone()),
            Some(mut check) => {
                self.storage_check = check.steps.pop();
                self.waits.extend(check.waits);
            }
        }
    }

    fn schedule(
        &mut self,
        cx: Inputs<'_>,
        node: &DesiredNode,
        step: impl FnOnce(NodeName, NodeName) -> Step,
    ) {
        let Some(via) = via(cx.facts, cx.desired, node) else {
            self.waits.push(WaitReason::NoReadyControlPlane);
            return;
        };
        let step = step(node.name.clone(), via);
        if let Some(wait) = cx.facts.backoff(step.kind(), &node.name, cx.now) {
            self.waits.push(wait);
        } else if !cx.facts.is_running(step.kind(), &node.name) {
            self.steps.push(step);
        }
    }
}

/// A control plane that can run API calls and is not a suspect. A node that has returned may be the only one, after a recovery.
fn via(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<NodeName> {
    let usable =
        |it: &&DesiredNode| is_reporting(facts, it) && health::is_usable(facts, desired, it);
    let usable = desired.control_planes().filter(usable);
    let via = usable.min_by_key(|it| it.name == node.name);
    via.map(|it| it.name.clone())
}

/// The nodes whose leases the control planes should watch: those that are silent or out of service.
pub fn watched(facts: &Facts, desired: &DesiredState) -> Vec<NodeName> {
    if desired.shutdown().is_some() {
        return Vec::new();
    }
    let is_out = |node: &DesiredNode| facts.out_of_service.contains_key(&node.name);
    kubernetes_nodes(desired)
        .filter(|node| is_out(node) || is_suspect(facts, desired, node))
        .map(|node| node.name.clone())
        .take(MAX_WATCHED)
        .collect()
}

/// Whether a policy for dead nodes is in effect.
pub fn is_enabled(desired: &DesiredState) -> bool {
    desired.has_kubernetes() && desired.dead_nodes.policy != DeadNodePolicy::Off
}

/// How long a node may be isolated before it freezes its pods, if the policy requires fencing and can ever move them.
pub fn fence_ms(desired: &DesiredState) -> Option<u64> {
    let fences = match desired.dead_nodes.policy {
        DeadNodePolicy::Off | DeadNodePolicy::Taint => false,
        DeadNodePolicy::Fence | DeadNodePolicy::Purge => true,
    };
    let before = desired.dead_nodes.after_ms.saturating_sub(FENCE_MARGIN_MS);
    let can_act = quorum::is_minority(1, kubernetes_nodes(desired).take(3).count());
    (fences && can_act && is_enabled(desired)).then_some(before)
}

/// How many control planes must not have heard from a node for it to be dead.
fn witnesses_of_death(desired: &DesiredState) -> usize {
    let usual = usual_control_planes(desired);
    let wanted = desired.dead_nodes.min_healthy_control_planes;
    wanted.unwrap_or(usual).clamp(1, usual)
}

/// How many control planes a node must reach to rule out a takeover. Each such group has a member in common with the witnesses of a death.
pub fn witnesses_of_life(desired: &DesiredState) -> usize {
    desired.control_planes().count() + 1 - witnesses_of_death(desired)
}

/// The fewest control planes with which the cluster works.
fn usual_control_planes(desired: &DesiredState) -> usize {
    match desired.has_external_etcd() {
        true => 1,
        false => quorum::quorum(desired.control_planes().count()).max(1),
    }
}

fn kubernetes_nodes(desired: &DesiredState) -> impl Iterator<Item = &DesiredNode> {
    desired.nodes.iter().filter(|it| desired.has_kubelet(it))
}

/// Whether the node has joined and is connected, but has not confirmed that it will fence itself.
fn is_unarmed(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    let known = facts.node(&node.name);
    let joined = known.is_marked(|markers| markers.finished || markers.worker);
    fence_ms(desired).is_some()
        && joined
        && known.connected
        && !facts.fencing_armed.contains(&node.name)
}

/// Whether the policy applies to the node because it is silent. A node that is not enrolled does not count as silent.
fn is_suspect(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    let silent = facts.node(&node.name).liveness.silent_since.known();
    let is_silent = silent.is_some_and(Option::is_some);
    is_enabled(desired) && is_silent && !desired.is_being_removed(&node.name)
}

/// The cluster-wide reasons not to act on any dead node.
fn cluster_blockers(facts: &Facts, desired: &DesiredState) -> Vec<WaitReason> {
    let mut reasons = Vec::new();
    let nodes = kubernetes_nodes(desired).count();
    let silent = kubernetes_nodes(desired)
        .filter(|node| !is_reporting(facts, node))
        .count();
    if !quorum::is_minority(silent, nodes) {
        reasons.push(WaitReason::TooManySilent { silent, nodes });
    }
    let healthy = |of: &dyn Fn(&DesiredNode) -> bool| {
        let nodes = kubernetes_nodes(desired).filter(|node| of(node));
        nodes.filter(|node| is_healthy(facts, node)).count()
    };
    let policy = &desired.dead_nodes;
    let workers = kubernetes_nodes(desired).any(|node| node.worker);
    for (role, healthy, needed) in [
        (
            Role::ControlPlane,
            healthy(&|node| node.control_plane),
            policy
                .min_healthy_control_planes
                .unwrap_or(usual_control_planes(desired)),
        ),
        (
            Role::Worker,
            healthy(&|node| node.worker && !facts.out_of_service.contains_key(&node.name)),
            policy.min_healthy_workers.unwrap_or(usize::from(workers)),
        ),
    ] {
        if healthy < needed {
            reasons.push(WaitReason::TooFewHealthy {
                role,
                healthy,
                needed,
            });
        }
    }
    reasons
}

fn is_reporting(facts: &Facts, node: &DesiredNode) -> bool {
    facts.node(&node.name).liveness.silent_since.is(&None)
}

fn is_healthy(facts: &Facts, node: &DesiredNode) -> bool {
    let known = facts.node(&node.name);
    known.connected && is_reporting(facts, node) && known.node_ready.is(&true)
}

enum Comeback {
    Absent,
    Pending(WaitReason),
    Complete,
}

/// A node has returned once its agent is connected, its kubelet has renewed its lease, and its old pods and mounts are gone.
fn comeback(facts: &Facts, node: &DesiredNode, out: &OutOfService) -> Comeback {
    let life = &facts.node(&node.name).liveness;
    let renewed = life
        .lease
        .known()
        .is_some_and(|it| it.renewed_us > out.lease_us);
    let Some(object) = life.object.known().filter(|_| is_reporting(facts, node)) else {
        return Comeback::Absent;
    };
    if !renewed || !object.ready {
        return Comeback::Absent;
    }
    // Whether its old pods and mounts are gone is unknown.
    if facts.node(&node.name).is_other_version {
        return Comeback::Pending(WaitReason::OtherVersion(node.name.clone()));
    }
    // The node could restart a pod that is about to be force-deleted and rescheduled elsewhere.
    let mut orders = facts.running.by_name(&node.name.0);
    let evicts = |it: &&RunningStep| it.kind == StepKind::TaintNode && it.subject == node.name;
    if let Some(order) = orders.find(evicts) {
        return Comeback::Pending(WaitReason::StepRunning(order.on.clone()));
    }
    if object.needs_reboot {
        return Comeback::Pending(WaitReason::RebootFirst(node.name.clone()));
    }
    match object.terminating {
        0 if life.has_old_pods => Comeback::Pending(WaitReason::OldPodsMayRun(node.name.clone())),
        0 => Comeback::Complete,
        pods => Comeback::Pending(WaitReason::PodsTerminating {
            node: node.name.clone(),
            pods,
        }),
    }
}
