//! The node-by-node procedure that operations share.
//!
//! An operation implements [`Rollout`], and [`next`] takes its nodes through these stages, one batch after the other:
//!
//! ```text
//!   admit ─> take out of the load balancers ─> drain ─> connections end ─> transfer etcd leadership ─> act
//!     ─> wait until healthy ─> put back ─> next batch
//! ```
//!
//! Only `act` is required. A node is admitted while [`outage::blockers`] finds nothing against it. A drain begins with a bounded wait
//! for the pods that the earlier drains have evicted. If it had to wait, it ends there, and the node must be admitted again.
//!
//! A rollout keeps no position. Each round finds the first unfinished stage from the facts, so a restarted coordinator, a node that
//! returns and a manual change are all handled alike.

#[cfg(test)]
mod tests;

use crate::health::{self, reachable};
use crate::model::{
    Advance, BalancerFacts, Balancing, Decision, DesiredNode, Inputs, NodeName, Step, StepKind,
    StoragePurpose, WaitReason,
};
use crate::safety::outage::{self, Outage};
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

    /// How many nodes of a batch are handled at once. The next one begins as soon as another is done.
    fn max_unavailable(&self, _cx: Inputs<'_>) -> usize {
        usize::MAX
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState;

    /// What has yet to go down on a pending node. With `None`, no client depends on it, or the whole cluster goes down anyway.
    fn outage(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> Option<Outage> {
        Some(Outage::Restart)
    }

    /// Whether the node is down already, and `act` may bring it back. It goes first, and does not wait for the others to serve.
    fn is_broken(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        false
    }

    /// Whether the load balancers must stop forwarding to an admitted node. They add it again once it is done and serves.
    fn leaves_balancers(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        false
    }

    /// Whether the node has yet to be drained.
    fn needs_drain(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        false
    }

    /// Whether the storage check must pass before the drain and the later stages, and wherever `act` calls [`after_storage_check`].
    fn checks_storage(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> bool {
        true
    }

    fn storage_purpose(&self, _cx: Inputs<'_>) -> StoragePurpose {
        StoragePurpose::Stop
    }

    /// The nodes whose etcd has yet to stop or restart. If `node` is one of them and leads, it hands the leadership over first.
    fn etcd_restarts(&self, _cx: Inputs<'_>, _node: &DesiredNode) -> BTreeSet<NodeName> {
        BTreeSet::new()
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
    let window = rollout.max_unavailable(cx).max(1);
    let mut batches = rollout.batches(cx);
    batches.sort_by_cached_key(|batch| !batch.iter().any(|it| rollout.is_broken(cx, it)));
    for batch in batches {
        let mut unfinished = Vec::new();
        let mut finished = Vec::new();
        for node in batch {
            if unfinished.len() == window {
                break;
            }
            let stage = match rollout.state(cx, node) {
                NodeState::Done => None,
                NodeState::Skipped(wait) => {
                    decision.waits.push(wait);
                    continue;
                }
                NodeState::Blocked(wait) => Some(hold(rollout, cx, node, vec![wait])),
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
    let outage = rollout.outage(cx, node);
    let is_broken = rollout.is_broken(cx, node);
    let blockers = outage.map(|it| outage::blockers(cx, node, it, is_broken));
    if let Some(blockers) = blockers.filter(|it| !it.is_empty()) {
        return Some(hold(rollout, cx, node, blockers));
    }
    let leaves = rollout.leaves_balancers(cx, node);
    if leaves {
        out_of_balancers.insert(node.name.clone());
        if let Some(wait) = wait_for_balancers(cx, node, Backend::Removed) {
            return Some(wait);
        }
    }
    let stage = if rollout.needs_drain(cx, node) {
        let name = node.name.clone();
        Some(via_peer(cx, node, |via| {
            attempt(cx, vec![Step::Drain { node: name, via }])
        }))
    } else if outage.is_some() && !is_broken {
        let connections = wait_for_connections(cx, node).filter(|_| leaves);
        connections.or_else(|| transfer_leadership(rollout, cx, node))
    } else {
        None
    };
    // The storage check also runs while the connections end, so that the two delays overlap.
    let stage = stage.map(|it| after_storage_check(rollout, cx, node, it));
    stage.or_else(|| rollout.act(cx, node))
}

/// Makes the node wait. If it has left the load balancers, it stays out until it is needed.
fn hold(
    rollout: &impl Rollout,
    cx: Inputs<'_>,
    node: &DesiredNode,
    waits: Vec<WaitReason>,
) -> Decision {
    let mut decision = Decision::wait(waits);
    if node.control_plane && rollout.leaves_balancers(cx, node) && outage::stays_out(cx, node) {
        decision.out_of_balancers.insert(node.name.clone());
        // Its connections end meanwhile.
        if cx.facts.out_of_balancers_since.contains_key(&node.name) {
            decision.merge(wait_for_connections(cx, node).unwrap_or_default());
        }
    }
    decision
}

pub fn one_at_a_time<'a>(nodes: impl IntoIterator<Item = &'a DesiredNode>) -> Vec<Batch<'a>> {
    nodes.into_iter().map(|node| vec![node]).collect()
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
        !it.current
            || it.stale_services
            || it.members.contains(&node.name) != (listed && !it.retired)
    };
    let outdated = |balancer: &&DesiredNode| {
        let known = cx.facts.node(&balancer.name);
        // A change that is under way may undo what was reported.
        let changes = [StepKind::ConfigureBalancer, StepKind::PublishServices]
            .iter()
            .any(|kind| cx.facts.is_running(*kind, &balancer.name));
        (known.connected && (changes || known.balancer.known().is_none_or(differs)))
            || known.may_reconnect(cx.now)
    };
    let others = cx
        .desired
        .balancers()
        .filter(|it| it.name != node.name && node.runs_workloads());
    let proxy_differs = |other: &&DesiredNode| {
        let known = cx.facts.node(&other.name);
        let proxy = known.local_proxy.known();
        let changes = cx
            .facts
            .is_running(StepKind::ConfigureLocalProxy, &other.name);
        let differs = |it: &BalancerFacts| it.running && (changes || differs(it));
        known.connected && proxy.is_none_or(|it| it.as_ref().is_some_and(differs))
    };
    let with_proxy = cx.desired.nodes.iter().filter(|it| it.name != node.name);
    let with_proxy = with_proxy.take_while(|_| cx.desired.node_local && node.control_plane);
    let waiting = others
        .filter(outdated)
        .chain(with_proxy.filter(proxy_differs));
    Decision::blocked_by(waiting.map(|it| WaitReason::BalancerOutdated(it.name.clone())))
}

/// Gives the requests of a control plane time to finish after the last load balancer has dropped it.
fn wait_for_connections(cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
    let is_balanced = cx.desired.balancing == Balancing::Managed || cx.desired.node_local;
    let since = cx.facts.out_of_balancers_since.get(&node.name);
    let remaining_ms = CONNECTIONS_END_MS.saturating_sub(since.map_or(0, |it| cx.now.since(*it)));
    (node.control_plane && is_balanced && remaining_ms > 0).then(|| {
        let node = node.name.clone();
        Decision::wait([WaitReason::ConnectionsDraining { node, remaining_ms }])
    })
}

/// Moves etcd's leadership away from a node that restarts, if its member reports that it leads: its own view is the most recent. A member
/// that does not restart later is preferred, so that the leadership moves at most twice. Every voter takes part, because each has
/// clients whose writes would be lost while there is no leader.
fn transfer_leadership(
    rollout: &impl Rollout,
    cx: Inputs<'_>,
    node: &DesiredNode,
) -> Option<Decision> {
    let Inputs { facts, desired, .. } = cx;
    let member = facts.member(&node.peer_url)?;
    let restarts = Some(rollout.etcd_restarts(cx, node)).filter(|it| it.contains(&node.name))?;
    if let Some(run) = facts.running_step(StepKind::TransferLeadership) {
        return Some(Decision::wait([WaitReason::StepRunning(run.on.clone())]));
    }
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

/// Decides on a step about `node` that another control plane runs, or waits until one can. The only control plane runs it itself.
pub fn via_peer(
    cx: Inputs<'_>,
    node: &DesiredNode,
    decide: impl FnOnce(NodeName) -> Decision,
) -> Decision {
    let is_alone = reachable::joined_control_planes(cx.facts, cx.desired).len() == 1;
    let peer = health::api_member_where(cx.facts, cx.desired, |via| is_alone || *via != node.name);
    Decision::through(peer, decide)
}

/// Holds back a decision that takes the node down until the storage check has passed.
pub fn after_storage_check(
    rollout: &impl Rollout,
    cx: Inputs<'_>,
    node: &DesiredNode,
    decision: Decision,
) -> Decision {
    if !node.runs_workloads() || !rollout.checks_storage(cx, node) {
        return decision;
    }
    storage::check(cx, &node.name, rollout.storage_purpose(cx)).unwrap_or(decision)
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
