//! Renews the certificates of control planes, one at a time and only while the others serve.
//!
//! A control plane whose certificates have expired does not wait for the others. It serves no clients, so a renewal cannot make things worse.

#[cfg(test)]
mod tests;

use super::{Operation, Planned};
use crate::health::{has_expired_certificates, reachable};
use crate::model::{
    Decision, DesiredNode, DesiredState, Facts, Inputs, NodeName, Outcome, Renewal, Step, StepKind,
    WaitReason,
};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::quorum;

impl Operation for Renewal {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        Decision::blocked_by(reachable::reconnecting(cx)).unwrap_or_else(|| rollout::next(self, cx))
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        (!planned.decision.is_complete()).then(|| planned.certificate_outcome(cx))
    }
}

impl Rollout for Renewal {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let nodes = self.nodes.iter().filter_map(|name| cx.desired.node(name));
        let mut nodes: Vec<_> = nodes.filter(|node| node.is_server()).collect();
        nodes.sort_by_key(|node| !node.holds_etcd());
        rollout::one_at_a_time(nodes)
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let Inputs { facts, desired, .. } = cx;
        let name = &node.name;
        let known = facts.node(&node.name);
        if !known.connected {
            return NodeState::Skipped(WaitReason::Offline(name.clone()));
        }
        // The files are new before the step has restarted their readers.
        if facts.is_running(StepKind::Renew, name) {
            return NodeState::Blocked(WaitReason::StepRunning(name.clone()));
        }
        let issued = known.oldest_issue_unix.known();
        // The others may regain their quorum without this node.
        if issued.is_some()
            && facts.failed(name).is_some()
            && has_expired_certificates(facts, desired, node)
        {
            return NodeState::Skipped(WaitReason::CertificatesExpired(name.clone()));
        }
        // New files are not enough: a failed step has not shown that they are served and that their readers were restarted.
        let failed = facts.failure(StepKind::Renew, name).is_some();
        NodeState::of(
            node,
            issued.map(|at| !failed && at.is_none_or(|at| at >= self.since_unix)),
        )
    }

    fn is_broken(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        has_expired_certificates(cx.facts, cx.desired, node)
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(rollout::attempt(cx, vec![Step::Renew { node }]))
    }
}

/// The reachable control planes whose certificates have expired.
pub fn expired(facts: &Facts, desired: &DesiredState) -> Vec<NodeName> {
    let external = reachable::etcd_members(facts, desired).into_iter();
    let nodes = external
        .filter(|it| !it.control_plane)
        .chain(reachable::control_planes(facts, desired));
    let expired = nodes.filter(|node| has_expired_certificates(facts, desired, node));
    expired.map(|node| node.name.clone()).collect()
}

/// Whether etcd may still lack a quorum once this node is renewed, because too many others have expired certificates or are unreachable.
pub fn lacks_quorum(facts: &Facts, desired: &DesiredState, renewed: &NodeName) -> bool {
    let all = desired
        .etcd_members()
        .filter(|node| reachable::is_etcd_member(facts, node));
    let nodes = reachable::etcd_members(facts, desired).into_iter();
    let valid =
        nodes.filter(|it| &it.name == renewed || !has_expired_certificates(facts, desired, it));
    valid.count() < quorum::quorum(all.count())
}
