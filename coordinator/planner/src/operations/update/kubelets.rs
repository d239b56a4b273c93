//! Updates the kubelets and container runtimes: the control planes one at a time, and then the workers, zone by zone.

use super::servers;
use super::work::{self, Work};
use crate::health;
use crate::model::{Decision, DesiredNode, Inputs, NodeName, Step, StepKind, WaitReason};
use crate::rollout::{self, attempt};
use crate::safety::storage;

pub fn next(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let mut decision = Decision::default();
    for node in window(cx, work) {
        decision.merge(stage(cx, work, node));
    }
    decision
}

/// The nodes that may be out of service now. One that is updated keeps its place until it is uncordoned.
fn window<'a>(cx: Inputs<'a>, work: &Work<'a>) -> Vec<&'a DesiredNode> {
    let update = &cx.desired.update;
    let returning = update.cordoned.difference(&update.nodes);
    let mut nodes: Vec<_> = returning.filter_map(|it| cx.desired.node(it)).collect();
    nodes.extend(&work.nodes);
    nodes.sort_by_key(|it| {
        let begun = update.cordoned.contains(&it.name)
            || cx.facts.is_running(StepKind::UpdateNode, &it.name);
        (!begun, !it.control_plane, it.zone.as_deref())
    });
    let Some(first) = nodes.first().copied() else {
        return nodes;
    };
    // A storage check approves one node, on the condition that all others run.
    if first.control_plane || cx.desired.storage {
        return vec![first];
    }
    let alike = nodes
        .into_iter()
        .take_while(|it| !it.control_plane && it.zone == first.zone);
    alike.take(update.max_unavailable.max(1)).collect()
}

fn stage(cx: Inputs<'_>, work: &Work<'_>, node: &DesiredNode) -> Decision {
    let (update, name) = (&cx.desired.update, &node.name);
    if !update.nodes.contains(name) || is_changing(cx, name) {
        return Decision::wait([WaitReason::StepRunning(name.clone())]);
    }
    if !update.prepared.contains(name) {
        return work::prepare(cx, node);
    }
    if let Some(other) = rollout::disrupted_control_plane(cx) {
        return Decision::wait([WaitReason::OneAtATime(other)]);
    }
    // A node is drained for a kubelet of another minor version, which replaces all static pods.
    if node.control_plane && update.cordoned.contains(name) && !update.to_drain.contains(name) {
        let step = Step::UpdateNode { node: name.clone() };
        return servers::restart(cx, work, node, &update.nodes, step);
    }
    let mut peers = work.control_planes.iter().filter(|it| it.name != *name);
    if let Some(peer) = peers.find(|it| !health::is_usable(cx.facts, cx.desired, it)) {
        return Decision::wait([WaitReason::ApiNotReady(peer.name.clone())]);
    }
    let node = name.clone();
    if !update.to_drain.contains(name) {
        return work::start(cx, Step::UpdateNode { node });
    }
    storage::check(cx, name).unwrap_or_else(|| match via(cx, name) {
        Some(via) => work::start(cx, Step::Drain { node, via }),
        None => Decision::wait([WaitReason::NoHealthyMember]),
    })
}

/// Puts back the cordoned nodes that this operation has nothing more to do on. It also runs after the operation has ended.
pub fn uncordon(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let mut decision = Decision::default();
    for node in &cx.desired.update.cordoned {
        if work.nodes.iter().any(|it| it.name == *node) || is_changing(cx, node) {
            continue;
        }
        let node = node.clone();
        decision.merge(match via(cx, &node) {
            Some(via) => attempt(cx, vec![Step::Uncordon { node, via }]),
            None => Decision::wait([WaitReason::NoHealthyMember]),
        });
    }
    decision
}

fn is_changing(cx: Inputs<'_>, node: &NodeName) -> bool {
    let kinds = [StepKind::Drain, StepKind::UpdateNode, StepKind::Uncordon];
    kinds.iter().any(|it| cx.facts.is_running(*it, node))
}

/// The only control plane drains itself.
fn via(cx: Inputs<'_>, node: &NodeName) -> Option<NodeName> {
    health::api_member_where(cx.facts, cx.desired, |it| it != node)
        .or_else(|| health::api_control_plane(cx.facts, cx.desired))
}
