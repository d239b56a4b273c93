//! Updates the kubelets and container runtimes: the control planes one at a time, and then the workers, zone by zone.

use super::work::{self, Work};
use crate::health;
use crate::model::{Decision, DesiredNode, Inputs, NodeName, Step, StepKind, WaitReason};
use crate::rollout::{self, Batch, NodeState, Rollout, attempt};
use crate::safety::outage::Outage;
use std::collections::BTreeSet;

/// A worker that has returned during the update has yet to be prepared.
pub fn next(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let mut decision = rollout::next(&Kubelets, cx);
    for node in &work.nodes {
        if cx
            .facts
            .node(&node.name)
            .is_marked(|it| !it.update_prepared)
        {
            decision.steps.extend(work::prepare(cx, node).steps);
        }
    }
    decision
}

struct Kubelets;

impl Rollout for Kubelets {
    /// A node that is updated keeps its place until it is uncordoned.
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        let update = &cx.desired.update;
        let returning = update.cordoned.difference(&update.nodes);
        let mut nodes: Vec<_> = returning.filter_map(|it| cx.desired.node(it)).collect();
        nodes.extend(Work::of(cx).nodes);
        nodes.sort_by_key(|it| {
            let begun = update.cordoned.contains(&it.name)
                || cx.facts.is_running(StepKind::UpdateNode, &it.name);
            (!begun, !it.control_plane, it.zone.as_deref())
        });
        let batches =
            nodes.chunk_by(|a, b| !a.control_plane && !b.control_plane && a.zone == b.zone);
        batches.map(<[_]>::to_vec).collect()
    }

    /// A storage check approves one node, on the condition that all others run.
    fn max_unavailable(&self, cx: Inputs<'_>) -> usize {
        match cx.desired.storage {
            true => 1,
            false => cx.desired.update.max_unavailable,
        }
    }

    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let name = node.name.clone();
        if let Some(wait) = work::changing(cx, &name) {
            return NodeState::Blocked(wait);
        }
        match cx.facts.node(&name).markers.known() {
            None => NodeState::Blocked(WaitReason::StateUnknown(name)),
            Some(it) if it.update_prepared && cx.desired.update.nodes.contains(&name) => {
                NodeState::Pending
            }
            Some(_) => NodeState::Blocked(WaitReason::StepRunning(name)),
        }
    }

    fn outage(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Outage> {
        Some(match restarts_server(cx, node) {
            true => Outage::Update,
            false => Outage::Kubelet,
        })
    }

    fn leaves_balancers(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        restarts_server(cx, node) && work::has_peers(cx)
    }

    fn needs_drain(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        cx.desired.update.to_drain.contains(&node.name)
    }

    fn checks_storage(&self, cx: Inputs<'_>, node: &DesiredNode) -> bool {
        self.needs_drain(cx, node)
    }

    fn etcd_restarts(&self, cx: Inputs<'_>, node: &DesiredNode) -> BTreeSet<NodeName> {
        match restarts_server(cx, node) {
            true => cx.desired.update.nodes.clone(),
            false => BTreeSet::new(),
        }
    }

    fn act(&self, cx: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(work::start(cx, Step::UpdateNode { node }))
    }
}

/// A node is drained for a kubelet of another minor version, which replaces all static pods.
fn restarts_server(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let update = &cx.desired.update;
    let name = &node.name;
    node.control_plane && (update.to_drain.contains(name) || update.cordoned.contains(name))
}

/// Puts back the cordoned nodes that this operation has nothing more to do on. It also runs after the operation has ended.
pub fn uncordon(cx: Inputs<'_>, work: &Work<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let mut decision = Decision::default();
    for node in desired.update.cordoned.iter().cloned() {
        if work.nodes.iter().any(|it| it.name == node) || work::changing(cx, &node).is_some() {
            continue;
        }
        let peer = health::api_member_where(facts, desired, |it| *it != node);
        let via = peer.or_else(|| health::api_control_plane(facts, desired));
        decision.merge(Decision::through(via, |via| {
            attempt(cx, vec![Step::Uncordon { node, via }])
        }));
    }
    decision
}
