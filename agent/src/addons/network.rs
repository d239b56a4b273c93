//! What the nodes and pods say about the pod network, the cloud controller manager and the cluster DNS. Pure.

use crate::deployed::rollouts::WorkloadStatus;
use crate::kubernetes::health::findings::lacks_network;
use crate::kubernetes::health::pod::{PodHealth, State};
use crate::kubernetes::health::workload::{Controller, Workload};
use crate::kubernetes::objects::cloud;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Node, Pod};

fn lacks_node(pod: &PodHealth) -> bool {
    matches!(pod.state, State::Unschedulable(_))
}

pub fn no_node_takes_coredns(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    coredns_pods(seen).is_some_and(|pods| pods.iter().all(lacks_node))
        && !nodes.is_empty()
        && nodes.iter().all(excludes_coredns)
}

/// Whether the nodes take no ordinary pods until they are initialized, and each workload is ready or lacks only a node.
pub fn waits_for_cloud(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    nodes.iter().any(cloud::is_uninitialized)
        && nodes
            .iter()
            .all(|node| cloud::is_uninitialized(node) || excludes_coredns(node))
        && seen
            .iter()
            .all(|(_, rollout)| rollout.is_complete() || rollout.pods.iter().any(lacks_node))
}

/// `None` if the cluster has no CoreDNS.
pub fn coredns_pods(seen: &WorkloadStatus) -> Option<&[PodHealth]> {
    let (_, rollout) = seen.iter().find(|(it, _)| *it == Workload::coredns())?;
    Some(&rollout.pods)
}

/// Whether CoreDNS runs, and neither a pod nor the network of a node is still being set up.
pub fn dns_has_started(seen: &WorkloadStatus, nodes: &[Node]) -> bool {
    let runs = |pod: &PodHealth| matches!(pod.state, State::Ready | State::Running { .. });
    let mut pods = seen.iter().flat_map(|(_, rollout)| &rollout.pods);
    coredns_pods(seen).is_none_or(|it| it.iter().any(runs))
        && pods.all(|it| it.state != State::Creating)
        && !nodes.chunks(1).any(lacks_network)
}

/// Whether a pod runs in the host's network, as every pod network and its operator do, and is not one of kubeadm's.
pub fn is_addon_on_host(pod: &Pod) -> bool {
    let owner = pod.owner_references().first();
    pod.spec().host_network == Some(true)
        && owner.is_none_or(|it| it.kind != "Node")
        && pod.label("k8s-app") != Some("kube-proxy")
}

/// Returns the pod's DaemonSet if the pod mounts the host's CNI directories.
pub fn network_plugin(pod: &Pod) -> Option<Workload> {
    let mounts_cni = pod.host_paths().any(|it| it.contains("/cni"));
    let owner = pod.owner_references().first()?;
    (mounts_cni && owner.kind == "DaemonSet").then(|| Workload {
        kind: Controller::DaemonSet,
        namespace: pod.namespace_name().to_owned(),
        name: owner.name.clone(),
    })
}

/// Whether a node has a taint that keeps CoreDNS off it, and that does not go away by itself.
pub fn excludes_coredns(node: &Node) -> bool {
    let harmless = [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
        crate::kubeadm::control_plane_role::CONTROL_PLANE,
        cloud::UNINITIALIZED,
        "CriticalAddonsOnly",
    ];
    items(&node.spec().taints).iter().any(|taint| {
        let key = taint.key.as_str();
        taint.effect != "PreferNoSchedule"
            && !harmless.contains(&key)
            && !key.ends_with("agent-not-ready")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;
    use serde_json::json;

    #[test]
    fn the_wait_for_a_cloud_controller_ends_with_the_first_initialized_node() {
        let waiting =
            || object::<Node>(json!({"spec": {"taints": [{"key": cloud::UNINITIALIZED}]}}));
        assert!(!excludes_coredns(&waiting()));
        assert!(waits_for_cloud(&Vec::new(), &[waiting(), waiting()]));
        assert!(!waits_for_cloud(&Vec::new(), &[waiting(), Node::default()]));
    }
}
