//! Removes a node from the cluster, or replaces it.
//!
//! ```text
//!   the replacement serves ─> out of the load balancers ─> drain ─> connections end ─> transfer etcd leadership
//!     ─> carry the volumes ─> stop serving ─> remove the etcd member ─> reset ─> delete the Node object ─> complete
//! ```
//!
//! If the operator has declared the node dead, the steps that would run on it are skipped.

#[cfg(test)]
mod tests;

use super::{Operation, Planned, volumes};
use crate::controllers::external_etcd;
use crate::health::{self, Presence, balancers, presence};
use crate::membership::{removal, restart};
use crate::model::{
    Decision, DesiredNode, Facts, Inputs, NodeName, Observed, Outcome, Phase, Rejoin, Removal,
    Step, StepKind, StoragePurpose, WaitReason,
};
use crate::progress::{self, Progress};
use crate::rollout::{self, Batch, NodeState, Rollout, attempt};
use crate::safety;
use crate::safety::outage::{self, Outage};
use std::collections::{BTreeMap, BTreeSet};

impl Operation for Removal {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = rollout::next(self, cx);
        // The node also stays out of the load balancers while it is not admitted, for example because it is unreachable.
        let stays_out = |it| self.leaves_balancers(cx, it);
        if cx.desired.node(&self.node).is_none_or(stays_out) {
            decision.out_of_balancers.insert(self.node.clone());
        }
        decision.steps.extend(restart::step(cx));
        decision
    }

    /// A step that is running or has failed permanently is reported in preference.
    fn report(
        &self,
        cx: Inputs<'_>,
        planned: Planned<'_>,
        progress: &mut BTreeMap<NodeName, Progress>,
    ) {
        let mut running = cx.facts.running.by_name(&self.node.0);
        if running.any(|run| run.subject == self.node) || cx.facts.failed(&self.node).is_some() {
            return;
        }
        let waits = match planned.decision.membership {
            Some(_) => planned.membership.waits(),
            None => &planned.decision.waits,
        };
        progress.insert(
            self.node.clone(),
            Progress::idle(Phase::Removal, progress::join(waits)),
        );
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.removal_outcome(cx))
    }
}

impl Rollout for Removal {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        rollout::one_at_a_time(cx.desired.node(&self.node))
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let facts = cx.facts;
        let name = node.name.clone();
        if let Some(replacement) = removal::awaited_replacement(cx, self) {
            return NodeState::Blocked(WaitReason::ReplacementPending(replacement));
        }
        // The coordinator leaves last, and its own etcd is asked again then.
        if self.removes_coordinator(facts)
            && !self.drained
            && !self.is_irreversible()
            && let Some(wait) = outage::removal_costs_coordinators(facts, &name)
        {
            return NodeState::Blocked(wait);
        }
        let blocker = match presence(facts, node) {
            _ if self.reset => None,
            Presence::Unreachable if !self.dead => Some(WaitReason::NodeLost(name)),
            Presence::Unknown => Some(WaitReason::StateUnknown(name)),
            Presence::Present if node.holds_etcd() && has_clients(self, cx, node) => {
                let users = external_etcd::removal_blockers(cx);
                users.into_iter().next()
            }
            Presence::Unreachable | Presence::Present | Presence::Clean => None,
        };
        let blocker = blocker.or_else(|| safety::volumes::removal_blocker(cx, self));
        blocker.map_or(NodeState::Pending, NodeState::Blocked)
    }

    fn outage(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Outage> {
        has_clients(self, cx, node).then_some(Outage::Removal)
    }

    /// The node stays in the load balancers for as long as its replacement is awaited, or clients have no other API server.
    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        removal::awaited_replacement(cx, self)
            .is_none_or(|new| balancers::has_replaced(cx, &new, &node.name))
            && (outage::last_api_server(cx, node).is_none() || outage::stays_out(cx, node))
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        let evicts = match self.rejoin {
            None => true,
            Some(Rejoin::Member) => false,
            Some(Rejoin::AtAddress(_)) => {
                cx.facts.is_running(StepKind::Drain, &node.name)
                    || (!self.is_irreversible() && drain_spares_pods(cx, &node.name))
            }
        };
        !self.drained && evicts && cx.desired.has_kubelet(node) && is_live(self, cx.facts, node)
    }

    fn checks_storage(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        !self.without_storage && !self.rebuilds_member()
    }

    /// If the replacement joins only afterwards, the data may have nowhere to go until then.
    fn storage_purpose(&self, cx: Inputs<'_>) -> StoragePurpose {
        let replacement = self.replacement.as_ref().and_then(|it| cx.desired.node(it));
        let joins_later =
            replacement.is_some_and(|it| it.name == self.node || !health::joined(cx.facts, it));
        match self.rejoin {
            Some(_) => StoragePurpose::Stop,
            None if self.dead || joins_later => StoragePurpose::Remove,
            None => StoragePurpose::Evacuate,
        }
    }

    fn etcd_restarts(&self, _: Inputs<'_>, node: &DesiredNode) -> BTreeSet<NodeName> {
        [node.name.clone()].into()
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let teardown = Teardown {
            removal: self,
            cx,
            node,
        };
        volumes::carry(cx, self)
            .or_else(|| teardown.stop_serving())
            .or_else(|| teardown.remove_member())
            .or_else(|| teardown.reset())
            .or_else(|| teardown.delete_node_object())
    }
}

/// Whether the node still serves as before, so that its removal can be abandoned.
pub fn can_stay(cx: Inputs<'_>, removal: &Removal) -> bool {
    let is_intact = |node: &DesiredNode| {
        let is_listed = !node.holds_etcd() || cx.facts.member(&node.peer_url).is_some();
        let goes_on_serving =
            serving(cx, node).is(&true) && !cx.facts.is_running(StepKind::StopServing, &node.name);
        is_listed && (!removal.is_stopping || goes_on_serving)
    };
    !removal.must_complete() && cx.desired.node(&removal.node).is_none_or(is_intact)
}

/// Whether the node's pods may still serve, and another node can take them. Otherwise their budgets would only block the node's repair.
fn drain_spares_pods(cx: Inputs<'_>, node: &NodeName) -> bool {
    !cx.facts.node(node).node_ready.is(&false)
        && outage::schedulable_workers(cx).any(|other| other.name != *node)
}

/// Whether the node can be reached and still holds a part of the cluster.
fn is_live(removal: &Removal, facts: &Facts, node: &DesiredNode) -> bool {
    !removal.reset && presence(facts, node) == Presence::Present
}

/// Whether the server that clients use on the node runs: its API server, or else its etcd member.
fn serving<'a>(cx: Inputs<'a>, node: &DesiredNode) -> &'a Observed<bool> {
    let known = cx.facts.node(&node.name);
    match cx.desired.runs_static_pods(node) {
        true => &known.api_ready,
        false => &known.etcd_running,
    }
}

/// Whether that server has yet to be stopped. A membership change that holds the lock completes first.
fn has_clients(removal: &Removal, cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let facts = cx.facts;
    let name = &node.name;
    let serves = match node.holds_etcd() {
        true => {
            serving(cx, node).is(&true)
                && !restart::is_starting(facts, name)
                && facts.member(&node.peer_url).is_some()
                && facts.membership_lock.is_none()
        }
        false => node.control_plane && !removal.stopped && !serving(cx, node).is(&false),
    };
    serves && is_live(removal, facts, node) && !facts.is_running(StepKind::StopServing, name)
}

/// The stages after the drain. Each returns `None` when it is finished or does not apply.
struct Teardown<'a> {
    removal: &'a Removal,
    cx: Inputs<'a>,
    node: &'a DesiredNode,
}

impl Teardown<'_> {
    /// Sends the server's clients elsewhere. An API server stops without its etcd member. If the server is etcd itself, and the others have
    /// no quorum without it, it serves until it is removed.
    fn stop_serving(&self) -> Option<Decision> {
        let Teardown { removal, cx, node } = *self;
        let member = cx.facts.member(&node.peer_url);
        let can_stop = cx.desired.runs_static_pods(node)
            || member.is_none_or(|it| safety::can_stop(cx.facts.members(), it));
        // A terminating API server is not ready but answers for some seconds. Without its etcd member it would answer with errors.
        let is_stopping = is_live(removal, cx.facts, node)
            && cx.facts.is_running(StepKind::StopServing, &node.name);
        (is_stopping || (has_clients(removal, cx, node) && can_stop)).then(|| {
            let node = node.name.clone();
            self.disrupt(vec![Step::StopServing { node }])
        })
    }

    fn remove_member(&self) -> Option<Decision> {
        let Inputs { facts, now, .. } = self.cx;
        if !self.node.holds_etcd() {
            return None;
        }
        if let Err(wait) = facts.member_list() {
            return Some(Decision::wait([wait]));
        }
        let request = || Decision::change(removal::begin(self.cx, self.node));
        if facts.membership_lock.is_some() {
            // The change that holds the lock completes first. If it is this removal, storage has agreed already.
            return Some(request());
        }
        let member = facts.member(&self.node.peer_url)?;
        let name = &self.node.name;
        let is_unknown =
            restart::is_starting(facts, name) || serving(self.cx, self.node).known().is_none();
        if is_unknown && is_live(self.removal, facts, self.node) {
            return Some(Decision::wait([WaitReason::StateUnknown(name.clone())]));
        }
        Decision::blocked_by(safety::removal_blockers(facts, member, now))
            .or_else(|| Some(self.after_storage_check(request())))
    }

    /// A node whose join has failed runs nothing of the cluster, but may hold its passwords, files and CA keys.
    fn reset(&self) -> Option<Decision> {
        let facts = self.cx.facts;
        let node = self.node.name.clone();
        let has_remains = !self.removal.reset
            && presence(facts, self.node) == Presence::Clean
            && !facts.is_untouched(&node);
        let step = match self.removal.rebuilds_member() {
            true => Step::DiscardMember { node },
            false => Step::Reset { node },
        };
        (has_remains || is_live(self.removal, facts, self.node)).then(|| self.disrupt(vec![step]))
    }

    /// The step also runs on every serving control plane that has a marker for the node's labels, since that marker must not apply to a
    /// later node of the same name.
    fn delete_node_object(&self) -> Option<Decision> {
        let Teardown { removal, cx, node } = *self;
        if !cx.desired.has_kubelet(node) || removal.rebuilds_member() {
            return None;
        }
        // For a dead worker this is the only step, so the storage check has not run yet.
        let unchecked = !node.holds_etcd() && !removal.reset && !removal.deleted;
        let delete = |via: NodeName| {
            let steps = vec![Step::DeleteNode {
                node: node.name.clone(),
                via,
                only_if_unused: false,
            }];
            if unchecked {
                self.disrupt(steps)
            } else {
                attempt(cx, steps)
            }
        };
        let has_marker = |peer: &&DesiredNode| {
            peer.name != node.name
                && health::is_usable(cx.facts, cx.desired, peer)
                && cx
                    .facts
                    .node(&peer.name)
                    .is_marked(|it| it.configured.contains_key(&node.name))
        };
        match cx.desired.control_planes().find(has_marker) {
            Some(peer) => Some(delete(peer.name.clone())),
            None => (!removal.deleted).then(|| rollout::via_peer(cx, node, delete)),
        }
    }

    /// Starts steps that take the node down.
    fn disrupt(&self, steps: Vec<Step>) -> Decision {
        self.after_storage_check(attempt(self.cx, steps))
    }

    fn after_storage_check(&self, decision: Decision) -> Decision {
        rollout::after_storage_check(self.removal, self.cx, self.node, decision)
    }
}
