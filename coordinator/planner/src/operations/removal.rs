//! Removes a node from the cluster, or replaces it.
//!
//! ```text
//!   the replacement serves ─> out of the load balancers ─> drain ─> connections end ─> transfer etcd leadership
//!     ─> stop serving ─> remove the etcd member ─> reset ─> delete the Node object ─> complete
//! ```
//!
//! If the operator has declared the node dead, the steps that would run on it are skipped.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::controllers::external_etcd;
use crate::health::{self, Presence, presence};
use crate::membership::{removal, restart};
use crate::model::{
    Balancing, Capability, Decision, DesiredNode, DesiredState, Distribution, Facts, Inputs,
    Member, NodeName, Observed, Outcome, Phase, Removal, Step, StepKind, WaitReason,
};
use crate::progress::{self, Progress};
use crate::rollout::{self, Batch, CONNECTIONS_END_MS, NodeState, Rollout, attempt};
use crate::safety;
use std::collections::BTreeMap;

impl Operation for Removal {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let mut decision = rollout::next(self, cx);
        // The node also stays out of the load balancers while it is not admitted, for example because it is unreachable.
        if removal::awaited_replacement(cx.facts, cx.desired, self, cx.now).is_none() {
            decision.out_of_balancers.insert(self.node.clone());
        }
        decision
            .steps
            .extend(restart::step(cx.facts, cx.desired, cx.now));
        decision
    }

    fn is_exclusive(&self) -> bool {
        false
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
            Progress::new(Phase::Removal, progress::join(waits)),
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

    /// The node stays in the load balancers for as long as its replacement is awaited.
    fn state(&self, cx: Inputs<'_>, _: &DesiredNode) -> NodeState {
        match removal::awaited_replacement(cx.facts, cx.desired, self, cx.now) {
            Some(replacement) => NodeState::Blocked(WaitReason::ReplacementPending(replacement)),
            None => NodeState::Pending,
        }
    }

    /// The health of the other members is checked later, by the rules for removing an etcd member.
    fn admission_blocker(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
        match presence(cx.facts, node) {
            _ if self.reset => None,
            Presence::Unreachable if !self.dead => Some(WaitReason::NodeLost(node.name.clone())),
            Presence::Unknown => Some(WaitReason::StateUnknown(node.name.clone())),
            Presence::Unreachable | Presence::Present | Presence::Clean => None,
        }
    }

    fn leaves_balancers(&self, _: Inputs<'_>, _: &DesiredNode) -> bool {
        true
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        !self.drained && has_node_object(cx.desired, node) && is_live(self, cx.facts, node)
    }

    fn checks_storage(&self, _: &DesiredNode) -> bool {
        !self.without_storage
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let teardown = Teardown {
            removal: self,
            cx,
            node,
        };
        teardown
            .remove_member()
            .or_else(|| teardown.reset())
            .or_else(|| teardown.delete_node_object())
    }
}

/// Whether the node can be reached and still holds a part of the cluster.
fn is_live(removal: &Removal, facts: &Facts, node: &DesiredNode) -> bool {
    !removal.reset && presence(facts, node) == Presence::Present
}

fn has_node_object(desired: &DesiredState, node: &DesiredNode) -> bool {
    desired.distribution == Distribution::Kubeadm && node.runs_workloads()
}

/// The stages after the drain. Each returns `None` when it is finished or does not apply.
struct Teardown<'a> {
    removal: &'a Removal,
    cx: Inputs<'a>,
    node: &'a DesiredNode,
}

impl Teardown<'_> {
    /// Stops the API server of a control plane with external etcd, once its connections have ended.
    fn stop_api_server(&self) -> Option<Decision> {
        let (facts, name) = (self.cx.facts, &self.node.name);
        let serves =
            !facts.node(name).api_ready.is(&false) || facts.is_running(StepKind::StopServing, name);
        if !self.node.control_plane
            || !serves
            || self.removal.stopped
            || !is_live(self.removal, facts, self.node)
        {
            return None;
        }
        let stop = || self.disrupt(vec![Step::StopServing { node: name.clone() }]);
        Some(self.wait_for_connections().unwrap_or_else(stop))
    }

    fn remove_member(&self) -> Option<Decision> {
        let Inputs {
            facts,
            desired,
            now,
        } = self.cx;
        if !self.node.holds_etcd() {
            return self.stop_api_server();
        }
        if let Err(wait) = facts.member_list() {
            return Some(Decision::wait([wait]));
        }
        let request = || Decision::change(removal::begin(facts, desired, self.node, now));
        if facts.membership_lock.is_some() {
            // The change that holds the lock completes first. If it is this removal, storage has agreed already.
            return Some(request());
        }
        let member = facts.member(&self.node.peer_url)?;
        self.stop_serving(member)
            .or_else(|| Decision::blocked_by(safety::removal_blockers(facts, member, now)))
            .or_else(|| Some(self.after_storage_check(request())))
    }

    /// Gives the clients of a serving member time to finish, and then sends them elsewhere.
    fn stop_serving(&self, member: &Member) -> Option<Decision> {
        let Inputs {
            facts,
            desired,
            now,
        } = self.cx;
        if !is_live(self.removal, facts, self.node) {
            return None;
        }
        let (name, known) = (&self.node.name, facts.node(&self.node.name));
        let stop = || self.disrupt(vec![Step::StopServing { node: name.clone() }]);
        // A terminating API server is not ready but answers for some seconds. Without its etcd member it would answer with errors.
        if facts.is_running(StepKind::StopServing, name) {
            return Some(stop());
        }
        let serving = match desired.distribution {
            Distribution::Kubeadm if self.node.control_plane => &known.api_ready,
            Distribution::Kubeadm | Distribution::Etcd => &known.etcd_running,
        };
        if restart::is_starting(facts, name) || *serving == Observed::Unknown {
            return Some(Decision::wait([WaitReason::StateUnknown(name.clone())]));
        }
        if serving.is(&false) {
            return None;
        }
        self.wait_for_connections()
            .or_else(|| Decision::blocked_by(safety::removal_blockers(facts, member, now)))
            .or_else(|| Decision::blocked_by(external_etcd::removal_blockers(facts, desired, now)))
            .or_else(|| self.transfer_leadership(member))
            .or_else(|| safety::can_stop(facts.members(), member).then(stop))
    }

    /// The storage check runs during this wait, so that the two delays overlap.
    fn wait_for_connections(&self) -> Option<Decision> {
        let Inputs {
            facts,
            desired,
            now,
        } = self.cx;
        let elapsed_ms = facts
            .out_of_balancers_since
            .map_or(0, |since| now.since(since));
        (self.node.control_plane
            && (desired.balancing == Balancing::Managed || desired.node_local)
            && elapsed_ms < CONNECTIONS_END_MS)
            .then(|| {
                self.after_storage_check(Decision::wait([WaitReason::ConnectionsDraining {
                    node: self.node.name.clone(),
                    remaining_ms: CONNECTIONS_END_MS - elapsed_ms,
                }]))
            })
    }

    /// Moves the leadership to the most up-to-date other voter, if the member itself reports that it leads: its own view is the most
    /// recent. Every voter takes part, because each has clients whose writes would be lost while there is no leader.
    fn transfer_leadership(&self, member: &Member) -> Option<Decision> {
        let Inputs { facts, desired, .. } = self.cx;
        member.health.known().filter(|it| it.leader == member.id)?;
        let applied = |it: &&Member| it.health.known().map(|health| health.applied);
        let others = facts.members().iter().filter(|it| it.id != member.id);
        let transferee = others
            .filter(|it| safety::can_vote(it))
            .max_by_key(applied)?;
        let voters = facts.members().iter().filter(|it| !it.learner);
        let steps: Vec<Step> = voters
            .filter_map(|voter| desired.by_peer_url(&voter.peer_url))
            .map(|node| Step::TransferLeadership {
                node: node.name.clone(),
                leader: member.id,
                transferee: transferee.id,
            })
            .collect();
        let too_old = steps.iter().filter_map(|step| {
            facts.missing_capability(step.subject(), Capability::TransferLeadership)
        });
        Some(Decision::blocked_by(too_old).unwrap_or_else(|| self.disrupt(steps)))
    }

    /// A node whose join has failed runs nothing of the cluster, but may hold its passwords, files and CA keys.
    fn reset(&self) -> Option<Decision> {
        let (facts, node) = (self.cx.facts, self.node.name.clone());
        let has_remains = !self.removal.reset
            && presence(facts, self.node) == Presence::Clean
            && !facts.is_untouched(&node);
        (has_remains || is_live(self.removal, facts, self.node))
            .then(|| self.disrupt(vec![Step::Reset { node }]))
    }

    /// The step also runs on every serving control plane that has a marker for the node's labels, since that marker must not apply to a
    /// later node of the same name.
    fn delete_node_object(&self) -> Option<Decision> {
        let Teardown { removal, cx, node } = *self;
        if !has_node_object(cx.desired, node) {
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
