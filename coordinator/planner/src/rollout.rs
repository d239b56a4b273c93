//! The node-by-node procedure that operations share.
//!
//! An operation implements [`Rollout`], and [`next`] takes its nodes through these stages, one batch after the other:
//!
//! ```text
//!   admit ─> take out of the load balancers ─> drain ─> act ─> wait until healthy ─> put back ─> next batch
//! ```
//!
//! Only `act` is required. By default a node is admitted only while no other control plane is being disrupted and all the others serve.
//!
//! A rollout keeps no position. Each round finds the first unfinished stage from the facts, so a restarted coordinator, a node that
//! returns and a manual change are all handled alike.

#[cfg(test)]
mod tests;

use crate::health::{self, reachable};
use crate::model::{
    Advance, BalancerFacts, Decision, DesiredNode, EtcdPlacement, Inputs, NodeName, Step, StepKind,
    WaitReason,
};
use crate::safety::{self, storage};
use std::collections::BTreeSet;

/// How long requests get to finish once no load balancer forwards to a node. Clients with longer connections are told to reconnect when
/// the node stops serving.
pub const CONNECTIONS_END_MS: u64 = 5_000;

/// Where a node stands in a rollout.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeState {
    /// The node needs no action.
    Done,
    /// The node goes through the stages.
    Pending,
    /// The node cannot be handled now. Later batches go ahead, but the rollout does not complete.
    Skipped(WaitReason),
    /// The node cannot be handled now, and later batches wait for it.
    Blocked(WaitReason),
}

impl NodeState {
    /// The state of a node that is up to date or not. It is skipped while that is unknown.
    pub fn of(node: &DesiredNode, up_to_date: Option<bool>) -> Self {
        match up_to_date {
            Some(true) => NodeState::Done,
            Some(false) => NodeState::Pending,
            None => NodeState::Skipped(WaitReason::StateUnknown(node.name.clone())),
        }
    }
}

/// Nodes that are handled in parallel.
pub type Batch<'a> = Vec<&'a DesiredNode>;

/// The parts of a rollout that differ between operations. A stage that returns `None` is finished or does not apply.
pub trait Rollout {
    /// The nodes, in the order in which they are handled.
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>>;

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState;

    /// Why a pending node may not be touched now. This is asked in every round, not only before the first step.
    fn admission_blocker(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
        let other = disrupted_control_plane(cx).filter(|it| *it != node.name);
        other
            .map(WaitReason::OneAtATime)
            .or_else(|| unhealthy_peer(cx, node))
    }

    /// Whether the load balancers must stop forwarding to an admitted node. They add it again once it is done and serves.
    fn leaves_balancers(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        false
    }

    /// Whether the node has yet to be drained.
    fn needs_drain(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        false
    }

    /// Whether the storage check must pass before the drain, and wherever `act` calls [`after_storage_check`].
    fn checks_storage(&self, _node: &DesiredNode) -> bool {
        true
    }

    /// The operation's own work on the node.
    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision>;

    /// Why a batch that needs no more action is not healthy yet.
    fn health_blockers(&self, _cx: Inputs<'_>, _batch: &[&DesiredNode]) -> Vec<WaitReason> {
        Vec::new()
    }

    /// Returns a node of a healthy batch to service, for example with [`wait_for_balancers`].
    fn put_back(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> Option<Decision> {
        None
    }
}

/// The rollout's decision for this round. It is complete when every node is done.
pub fn next(rollout: &impl Rollout, cx: Inputs<'_>) -> Decision {
    let mut decision = Decision::default();
    for batch in rollout.batches(cx) {
        let mut unfinished = Vec::new();
        let mut finished = Vec::new();
        for node in batch {
            let stage = match rollout.state(cx, node) {
                NodeState::Done => None,
                NodeState::Skipped(wait) => {
                    decision.waits.push(wait);
                    continue;
                }
                NodeState::Blocked(wait) => Some(Decision::wait([wait])),
                NodeState::Pending => next_stage(rollout, cx, node, &mut decision.out_of_balancers),
            };
            match stage {
                Some(stage) => unfinished.push(stage),
                None => finished.push(node),
            }
        }
        if unfinished.is_empty() {
            unfinished.extend(Decision::blocked_by(rollout.health_blockers(cx, &finished)));
        }
        if unfinished.is_empty() {
            unfinished.extend(finished.iter().filter_map(|it| rollout.put_back(cx, it)));
        }
        if !unfinished.is_empty() {
            unfinished.into_iter().for_each(|it| decision.merge(it));
            return decision;
        }
    }
    decision.advance_if_idle(Advance::Complete)
}

/// The first unfinished stage of a pending node.
fn next_stage(
    rollout: &impl Rollout,
    cx: Inputs<'_>,
    node: &DesiredNode,
    out_of_balancers: &mut BTreeSet<NodeName>,
) -> Option<Decision> {
    if let Some(wait) = rollout.admission_blocker(cx, node) {
        return Some(Decision::wait([wait]));
    }
    if rollout.leaves_balancers(cx, node) {
        out_of_balancers.insert(node.name.clone());
        if let Some(wait) = wait_for_balancers(cx, node, Backend::Removed) {
            return Some(wait);
        }
    }
    if rollout.needs_drain(cx, node) {
        return Some(via_peer(cx, node, |via| {
            let step = Step::Drain {
                node: node.name.clone(),
                via,
            };
            after_storage_check(rollout, cx, node, attempt(cx, vec![step]))
        }));
    }
    rollout.act(cx, node)
}

pub fn one_at_a_time<'a>(nodes: impl IntoIterator<Item = &'a DesiredNode>) -> Vec<Batch<'a>> {
    nodes.into_iter().map(|node| vec![node]).collect()
}

/// The control plane that a running step is disrupting, if any.
pub fn disrupted_control_plane(cx: Inputs<'_>) -> Option<NodeName> {
    let run = cx.facts.running.iter().find(|run| {
        run.kind.properties().disrupts_control_plane
            && cx
                .desired
                .node(&run.subject)
                .is_some_and(DesiredNode::is_server)
    })?;
    Some(run.subject.clone())
}

/// The problem of the first other control plane that can be reached but does not serve.
pub fn unhealthy_peer(cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let mut peers = match node.etcd {
        EtcdPlacement::Dedicated => reachable::etcd_members(facts, desired),
        EtcdPlacement::Stacked | EtcdPlacement::Remote => reachable::control_planes(facts, desired),
    }
    .into_iter();
    let peer = peers
        .find(|it| it.name != node.name && health::serves(facts, desired, it) != Some(true))?;
    Some(
        match health::has_expired_certificates(facts, desired, peer) {
            true => WaitReason::CertificatesExpired(peer.name.clone()),
            false if !peer.control_plane => WaitReason::MemberNotServing {
                name: peer.name.0.clone(),
            },
            false => WaitReason::ApiNotReady(peer.name.clone()),
        },
    )
}

/// Whether a node should be among the backends of the load balancers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    Listed,
    Removed,
}

/// Waits until the other load balancers and local proxies have added or removed the node. An unreachable one is not waited for, because its own health
/// checks follow whether the node serves.
pub fn wait_for_balancers(cx: Inputs<'_>, node: &DesiredNode, wanted: Backend) -> Option<Decision> {
    let listed = wanted == Backend::Listed && node.control_plane;
    let differs = |it: &BalancerFacts| {
        !it.current || it.members.contains(&node.name) != (listed && !it.retired)
    };
    let outdated = |balancer: &&DesiredNode| {
        let known = cx.facts.node(&balancer.name);
        (known.connected && known.balancer.known().is_none_or(differs))
            || known.may_reconnect(cx.now)
    };
    let others = cx
        .desired
        .balancers()
        .filter(|it| it.name != node.name && node.runs_workloads());
    let proxy_differs = |other: &&DesiredNode| {
        let known = cx.facts.node(&other.name);
        let proxy = known.local_proxy.known();
        known.connected
            && proxy.is_none_or(|it| it.as_ref().is_some_and(|it| it.running && differs(it)))
    };
    let with_proxy = cx.desired.nodes.iter().filter(|it| it.name != node.name);
    let with_proxy = with_proxy.take_while(|_| cx.desired.node_local && node.control_plane);
    let waiting = others
        .filter(outdated)
        .chain(with_proxy.filter(proxy_differs));
    Decision::blocked_by(waiting.map(|it| WaitReason::BalancerOutdated(it.name.clone())))
}

/// Moves etcd's leadership away from the node if it is among the `restarts` that are still to come. It prefers a member that is not, so
/// that the leadership moves at most twice.
pub fn transfer_leadership(
    cx: Inputs<'_>,
    node: &DesiredNode,
    restarts: &BTreeSet<NodeName>,
) -> Option<Decision> {
    let Inputs { facts, desired, .. } = cx;
    if let Some(run) = facts
        .running
        .iter()
        .find(|it| it.kind == StepKind::TransferLeadership)
    {
        return Some(Decision::wait([WaitReason::StepRunning(run.on.clone())]));
    }
    let member = facts
        .member(&node.peer_url)
        .filter(|_| restarts.contains(&node.name))?;
    member.health.known().filter(|it| it.leader == member.id)?;
    if facts.node(&node.name).markers.known().is_none() {
        return Some(Decision::wait([WaitReason::StateUnknown(
            node.name.clone(),
        )]));
    }
    let voters = facts.members().iter().filter(|it| safety::can_vote(it));
    let voters = voters.filter_map(|it| Some((it, &desired.by_peer_url(&it.peer_url)?.name)));
    let others = voters.clone().filter(|(it, _)| it.id != member.id);
    let (transferee, _) = others.max_by_key(|(it, name)| {
        (
            !restarts.contains(*name),
            it.health.known().map(|health| health.applied),
        )
    })?;
    let steps = voters.map(|(_, name)| Step::TransferLeadership {
        node: name.clone(),
        leader: member.id,
        transferee: transferee.id,
    });
    Some(attempt(cx, steps.collect()))
}

/// Decides on a step about `node` that another control plane runs, or waits until one can.
pub fn via_peer(
    cx: Inputs<'_>,
    node: &DesiredNode,
    decide: impl FnOnce(NodeName) -> Decision,
) -> Decision {
    match health::api_member_where(cx.facts, cx.desired, |via| *via != node.name) {
        Some(via) => decide(via),
        None => Decision::wait([WaitReason::NoHealthyMember]),
    }
}

/// Holds back a decision that takes the node down until the storage check has passed.
pub fn after_storage_check(
    rollout: &impl Rollout,
    cx: Inputs<'_>,
    node: &DesiredNode,
    decision: Decision,
) -> Decision {
    if !node.runs_workloads() || !rollout.checks_storage(node) {
        return decision;
    }
    storage::check(cx, &node.name).unwrap_or(decision)
}

/// Starts all of the steps, or none if one of them is running or in backoff, or if its node has failed permanently.
pub fn attempt(cx: Inputs<'_>, steps: Vec<Step>) -> Decision {
    let Inputs { facts, now, .. } = cx;
    let backoff = |step: &Step| facts.backoff(step.kind(), step.subject(), now);
    Decision::blocked_by(steps.iter().filter_map(backoff)).unwrap_or_else(|| {
        let startable = steps.iter().all(|step| cx.can_start(step));
        Decision::run(steps.into_iter().filter(|_| startable))
    })
}
