//! Updates every endpoint reference: API objects, then control planes one at a time, then workers, then kube-proxy.
//!
//! kube-proxy starts early if only administrators' kubeconfigs are left, because its new pods take longer than those do.

use super::control_planes::Update;
use crate::controllers::local_proxy;
use crate::health::{self, reachable};
use crate::model::{
    Decision, DesiredNode, DesiredState, EndpointReference, Facts, Inputs, NodeName, ObjectFacts,
    Observed, Step, StepKind, WaitReason,
};
use crate::rollout::{self, Batch, NodeState, Rollout};
use crate::safety::outage::Outage;
use std::collections::BTreeSet;

/// The fewest kube-proxy pods that restart at once. A fault in the new address shows on a few nodes before it reaches all.
const MIN_BATCH: usize = 10;
/// A large cluster is updated in this many batches, because each batch costs rounds that look at all nodes.
const BATCHES: usize = 20;
/// Each kube-proxy that starts lists all Services.
const MAX_BATCH: usize = 100;
/// The suffix of `admin.conf` and `super-admin.conf`. Nothing restarts when they change.
const ADMIN_KUBECONFIG: &str = "admin.conf";

pub(super) fn update(cx: Inputs<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    if !desired.has_kubernetes() {
        return Decision::default(); // only the certificates refer to the endpoint
    }
    await_proxies(cx).then(|| update_objects(cx)).then(|| {
        let control_planes = Update {
            is_current: |facts, desired, node| node_is_current(facts, desired, &node.name),
            step: |node| Step::UpdateKubeconfigs { node },
        };
        let workers = update_workers(cx);
        let restarts = |node: &DesiredNode| needs_restart(facts, desired, &node.name);
        let no_restarts = workers.is_idle()
            && !reachable::control_planes(facts, desired)
                .into_iter()
                .any(restarts);
        let mut decision = rollout::next(&control_planes, cx).then(|| workers);
        if decision.is_idle() || no_restarts {
            decision.merge(restart_proxies(cx));
        }
        decision
    })
}

/// kube-proxy's configuration is the same for all nodes, so all of them need a proxy before it changes, even those that cannot be reached.
fn await_proxies(cx: Inputs<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let switched = |it: &ObjectFacts| it.proxy == desired.node_endpoint().to_string();
    if !desired.node_local
        || !desired.switching_nodes
        || facts.objects.known().is_some_and(switched)
    {
        return Decision::default();
    }
    let nodes = desired
        .nodes
        .iter()
        .filter(|it| reachable::belongs(facts, it));
    let lacking = nodes.filter(|it| !local_proxy::forwards(facts, &it.name));
    Decision::wait(lacking.map(|it| WaitReason::LocalProxyNotReady(it.name.clone())))
}

pub(super) fn update_objects(cx: Inputs<'_>) -> Decision {
    match &cx.facts.objects {
        _ if !cx.desired.has_kubernetes() => Decision::default(),
        Observed::Unknown => Decision::wait([WaitReason::ObjectsUnknown]),
        Observed::Known(objects) if objects_are_current(objects, cx.desired) => Decision::default(),
        Observed::Known(_) => via_api(cx, StepKind::UpdateEndpointObjects, |via| {
            Step::UpdateEndpointObjects { via }
        }),
    }
}

fn objects_are_current(objects: &ObjectFacts, desired: &DesiredState) -> bool {
    let wanted = desired.node_endpoint().to_string();
    let names = desired.required_sans();
    let unwanted = desired.forbidden_sans();
    objects.kubeadm == wanted
        && names.is_subset(&objects.names)
        && unwanted.is_disjoint(&objects.names)
        && (!has_cluster_info(objects) || (objects.info == wanted && objects.info_signed))
        && (objects.proxy.is_empty() || objects.proxy == wanted)
}

/// Some operators delete cluster-info because it is world-readable. Then there is nothing to sign either.
pub fn has_cluster_info(objects: &ObjectFacts) -> bool {
    !objects.info.is_empty() || objects.info_signed
}

/// The node's references to another address than the endpoint, or `None` if they are unknown.
fn outdated<'a>(
    facts: &'a Facts,
    desired: &DesiredState,
    node: &NodeName,
) -> Option<impl Iterator<Item = &'a EndpointReference>> {
    let wanted = desired.node_endpoint().to_string();
    let references = facts.node(node).endpoint.known()?.references.iter();
    Some(references.filter(move |it| it.follows && it.value != wanted))
}

/// Whether all of the node's references are up to date, or `None` if that is unknown.
pub(super) fn node_is_current(
    facts: &Facts,
    desired: &DesiredState,
    node: &NodeName,
) -> Option<bool> {
    Some(outdated(facts, desired, node)?.next().is_none())
}

/// Whether a controller or the kubelet, which starts kube-proxy's pod, may have yet to restart on this control plane.
fn needs_restart(facts: &Facts, desired: &DesiredState, node: &NodeName) -> bool {
    outdated(facts, desired, node)
        .is_none_or(|mut all| all.any(|it| !it.location.ends_with(ADMIN_KUBECONFIG)))
}

fn batch_size(nodes: usize) -> usize {
    (nodes / BATCHES).clamp(MIN_BATCH, MAX_BATCH)
}

/// Updates the workers in a sliding window: a new step starts whenever one ends. Pods may be unready after their kubelet has restarted.
fn update_workers(cx: Inputs<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let mut decision = rollout::next(&Workers, cx);
    let running = facts
        .running
        .iter()
        .filter(|run| run.kind == StepKind::UpdateKubeconfigs);
    let mut free = running.count()..desired.update.max_unavailable.max(1);
    // A step that runs or has failed takes no further place in the window. It stays, so that the stage does not count as finished.
    decision
        .steps
        .retain(|step| !cx.can_start(step) || free.next().is_some());
    if !decision.steps.is_empty() {
        decision.waits.clear();
    }
    decision
}

struct Workers;

impl Rollout for Workers {
    fn batches<'a>(&self, cx: Inputs<'a>) -> Vec<Batch<'a>> {
        vec![reachable::workers(cx.facts, cx.desired)]
    }

    /// The step writes the files first and restarts the kubelet afterwards, so a node is not done while its step runs.
    fn state(&self, cx: Inputs<'_>, node: &DesiredNode) -> NodeState {
        let running = cx.facts.is_running(StepKind::UpdateKubeconfigs, &node.name);
        let current = node_is_current(cx.facts, cx.desired, &node.name);
        NodeState::of(node, current.map(|current| current && !running))
    }

    fn outage(&self, _: Inputs<'_>, _: &DesiredNode) -> Option<Outage> {
        None
    }

    fn act(&self, _: Inputs<'_>, node: &DesiredNode) -> Option<Decision> {
        let node = node.name.clone();
        Some(Decision::run([Step::UpdateKubeconfigs { node }]))
    }
}

/// A pod without a recorded address is as kubeadm created it. It is outdated once the endpoint moves, or if its node missed a rotation.
fn proxy_is_outdated(cx: Inputs<'_>, node: &NodeName, current: &str, wanted: &str) -> bool {
    let desired = cx.desired;
    let rotation = desired.endpoint_rotation();
    let moves = rotation.is_some_and(|it| it.previous.is_some() && !it.rolling_back);
    match current {
        "" if desired.switching_nodes => true,
        "" => !desired.node_local && (moves || cx.facts.missed_endpoint_rotation.contains(node)),
        current => current != wanted,
    }
}

/// Restarts one batch of the kube-proxy pods on reachable nodes that use another address.
fn restart_proxies(cx: Inputs<'_>) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let Some(objects) = facts.objects.known().filter(|it| !it.proxy.is_empty()) else {
        return Decision::default();
    };
    let wanted = desired.node_endpoint().to_string();
    let reachable = BTreeSet::from_iter(reachable::nodes(facts, desired));
    let nodes: BTreeSet<NodeName> = objects
        .proxies
        .iter()
        .filter(|(node, address)| {
            let outdated = proxy_is_outdated(cx, node, address, &wanted);
            reachable.contains(*node) && (outdated || facts.stale_proxies.contains(*node))
        })
        .map(|(node, _)| node.clone())
        .take(batch_size(desired.nodes.len()))
        .collect();
    if nodes.is_empty() {
        return Decision::default();
    }
    via_api(cx, StepKind::RestartProxies, |via| Step::RestartProxies {
        via,
        nodes,
    })
}

/// Runs the step on a control plane. One that is already running such a step is chosen again, so that no second one begins it: a control
/// plane is briefly not known to serve after its own kubeconfigs have changed.
fn via_api(cx: Inputs<'_>, kind: StepKind, step: impl FnOnce(NodeName) -> Step) -> Decision {
    let Inputs { facts, desired, .. } = cx;
    let running = facts
        .running
        .iter()
        .find(|run| run.kind == kind && facts.node(&run.on).connected);
    let via = running.map(|run| run.on.clone());
    let via = via.or_else(|| health::api_control_plane(facts, desired));
    Decision::through(via, |via| Decision::run([step(via)]))
}

#[cfg(test)]
mod tests {
    #[test]
    fn batches_grow_with_the_cluster_within_bounds() {
        assert_eq!(
            [3, 200, 1_000, 10_000].map(super::batch_size),
            [10, 10, 50, 100]
        );
    }
}
