//! Recovers from a permanent loss of quorum, or restores a snapshot. One survivor becomes the only member of the cluster.
//!
//! ```text
//!   every other member is stopped or declared lost ─> the survivor forms a single-member cluster ─> complete
//! ```
//!
//! The recovery holds the membership lock throughout, so that no member is added. Afterwards the other survivors give up their etcd
//! data and join again.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::membership;
use crate::model::{
    Advance, Decision, DesiredNode, Inputs, MembershipDecision, MembershipStep, NodeName, Observed,
    Outcome, Recovery, Step, StepKind, WaitReason,
};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::Outage;

impl Operation for Recovery {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        if let Some(running) = membership::running(cx.facts) {
            return Decision::change(running);
        }
        if self.forced {
            let complete = is_sole_member(cx, self);
            let waits = Vec::from_iter((!complete).then_some(WaitReason::MemberListUnknown));
            return Decision {
                advance: complete.then_some(Advance::Complete),
                ..Decision::change(MembershipDecision::Wait(waits))
            };
        }
        let stopping = rollout::next(&StopOthers(self), cx);
        if stopping.is_complete() {
            return Decision::change(force_new_cluster(cx, &self.node));
        }
        Decision {
            steps: stopping.steps,
            ..Decision::change(MembershipDecision::Wait(stopping.waits))
        }
    }

    fn is_exclusive(&self) -> bool {
        true
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        let progressing = !matches!(planned.membership, MembershipDecision::Wait(_))
            || planned.decision.is_complete();
        Some(planned.outcome_of_failures(cx, progressing))
    }
}

/// Stops all other members, so that they cannot form the old quorum again. That includes one that was declared lost and returns.
struct StopOthers<'a>(&'a Recovery);

impl Rollout for StopOthers<'_> {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        // API servers with external etcd stop first, because their caches may hold writes that the recovery discards.
        let api_servers = cx.desired.control_planes().filter(|it| !it.holds_etcd());
        let members = cx
            .desired
            .etcd_members()
            .filter(|it| it.name != self.0.node);
        vec![api_servers.collect(), members.collect()]
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = &node.name;
        let known = cx.facts.node(&node.name);
        // A node that was reset or never prepared has nothing that could start, and would refuse the order.
        let unprepared =
            !node.holds_etcd() && known.is_marked(|it| !it.prepared) && !cx.facts.busy(name);
        let stays_down = self.0.stopped.contains(name) || cx.facts.is_clean(name) || unprepared;
        match known.etcd_running {
            _ if !known.connected && self.0.lost.contains(name) => NodeState::Done,
            _ if !known.connected => NodeState::Blocked(WaitReason::Offline(name.clone())),
            Observed::Unknown => NodeState::Blocked(WaitReason::StateUnknown(name.clone())),
            Observed::Known(false) if stays_down => NodeState::Done,
            Observed::Known(_) => unavailable(cx, StepKind::StopServing, name)
                .map_or(NodeState::Pending, NodeState::Blocked),
        }
    }

    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        None
    }

    fn act(&self, _: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(Decision::run([Step::StopServing { node }]))
    }
}

fn force_new_cluster(cx: Inputs<'_>, node: &NodeName) -> MembershipDecision {
    if !cx.facts.node(node).connected {
        return MembershipDecision::Wait(vec![WaitReason::Offline(node.clone())]);
    }
    match unavailable(cx, StepKind::Recover, node) {
        Some(wait) => MembershipDecision::Wait(vec![wait]),
        None => MembershipDecision::Continue(MembershipStep::Recover { node: node.clone() }),
    }
}

/// Why the node cannot take this step now.
fn unavailable(cx: Inputs<'_>, kind: StepKind, node: &NodeName) -> Option<WaitReason> {
    let busy = cx
        .facts
        .busy(node)
        .then(|| WaitReason::StateUnknown(node.clone()));
    cx.facts.backoff(kind, node, cx.now).or(busy)
}

/// Whether the survivor is observed to be the only member. An unstarted learner that was added since is an orphan, which is removed later.
fn is_sole_member(cx: Inputs<'_>, recovery: &Recovery) -> bool {
    let Some(node) = cx.desired.node(&recovery.node) else {
        return false;
    };
    let members = cx.facts.members().iter();
    let counted: Vec<_> = members.filter(|it| !it.learner || it.started()).collect();
    matches!(counted.as_slice(), [only] if only.peer_url == node.peer_url && !only.learner)
}
