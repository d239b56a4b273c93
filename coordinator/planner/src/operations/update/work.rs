//! Which of the recorded changes can be rolled out now.

use crate::health::reachable::{has_joined, joined_control_planes};
use crate::model::{
    Decision, DesiredNode, DesiredState, Facts, Formation, Inputs, NodeName, Step, StepKind,
    WaitReason,
};
use crate::rollout::attempt;

pub const RESTARTS: [StepKind; 3] = [
    StepKind::UpdateEtcd,
    StepKind::UpdateControlPlane,
    StepKind::UpdateNode,
];

#[derive(Default)]
pub struct Work<'a> {
    /// The control planes that have joined.
    pub control_planes: Vec<&'a DesiredNode>,
    pub servers: Vec<&'a DesiredNode>,
    pub cluster: bool,
    pub nodes: Vec<&'a DesiredNode>,
}

impl<'a> Work<'a> {
    pub fn of(cx: Inputs<'a>) -> Self {
        let Inputs { facts, desired, .. } = cx;
        let update = &desired.update;
        if !update.active {
            return Work::default();
        }
        let control_planes = joined_control_planes(facts, desired);
        let forming = control_planes.is_empty()
            || (desired.has_external_etcd() && facts.formation < Formation::ApiFormed);
        if forming {
            return Work::default();
        }
        let servers = control_planes.iter().copied();
        let nodes = desired.nodes.iter().filter(|it| {
            update.nodes.contains(&it.name) && has_joined(facts, it) && !is_left_behind(cx, it)
        });
        Work {
            servers: servers
                .filter(|it| update.servers.contains(&it.name))
                .collect(),
            cluster: update.cluster,
            nodes: nodes.collect(),
            control_planes,
        }
    }

    pub fn is_empty(&self) -> bool {
        !self.has_control_plane() && self.nodes.is_empty()
    }

    /// Whether there is work on the servers or on the cluster's objects.
    pub fn has_control_plane(&self) -> bool {
        !self.servers.is_empty() || self.cluster
    }
}

/// Whether the rollout ends without this unreachable worker. One that went silent during its update is waited for, because the update may
/// be the cause.
pub fn is_left_behind(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let update = &cx.desired.update;
    let known = cx.facts.node(&node.name);
    update.active
        && node.worker
        && !node.control_plane
        && !update.joining.contains(&node.name)
        && !known.connected
        && !known.may_reconnect(cx.now)
        && !cx.facts.is_running(StepKind::UpdateNode, &node.name)
}

/// Whether a worker that was left behind can be updated now.
pub fn has_returned(facts: &Facts, desired: &DesiredState, node: &NodeName) -> bool {
    desired.update.nodes.contains(node)
        && facts.node(node).is_marked(|it| it.worker && !it.stopped)
        && desired
            .control_planes()
            .all(|it| facts.node(&it.name).connected)
}

/// Whether another control plane can take the clients of the one that restarts.
pub fn has_peers(cx: Inputs<'_>) -> bool {
    joined_control_planes(cx.facts, cx.desired).len() > 1
}

/// The reason to wait, if a step of the update is changing the node.
pub fn changing(cx: Inputs<'_>, node: &NodeName) -> Option<WaitReason> {
    let mut kinds = RESTARTS
        .iter()
        .chain(&[StepKind::Drain, StepKind::Uncordon]);
    let runs = kinds.any(|it| cx.facts.is_running(*it, node));
    runs.then(|| WaitReason::StepRunning(node.clone()))
}

pub fn prepare(cx: Inputs<'_>, node: &DesiredNode) -> Decision {
    let node = node.name.clone();
    start(cx, Step::PrepareUpdate { node })
}

/// Starts the step once its node is free and has reported. The decision is never idle.
pub fn start(cx: Inputs<'_>, step: Step) -> Decision {
    let node = step.subject().clone();
    if cx.facts.busy(&node) || cx.facts.is_running(step.kind(), &node) {
        return Decision::wait([WaitReason::StepRunning(node)]);
    }
    if cx.facts.node(&node).markers.known().is_none() {
        return Decision::wait([WaitReason::StateUnknown(node)]);
    }
    attempt(cx, vec![step]).then(|| Decision::wait([WaitReason::StepRunning(node)]))
}
