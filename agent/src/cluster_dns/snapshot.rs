//! Reads the objects that decide where the cluster DNS runs.

use crate::kubernetes::api::Api;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::objects::nodes::node_path;
use crate::kubernetes::types::{Budget, ConfigMap, Node, Pod, WorkloadObject};
use quorate_proto::v1::Problem;

pub const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// The ConfigMap that records that quorate manages the cluster DNS. `kubeadm upgrade` would erase a record on the Deployment.
pub const RECORD: &str = "quorate-dns";
pub const BUDGETS: &str = "/apis/policy/v1/namespaces/kube-system/poddisruptionbudgets";
pub const PODS: &str = "/api/v1/namespaces/kube-system/pods";
/// Selects the pods of the `kube-dns` Service.
pub const DNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";
/// Node objects are large, so only this many are considered as destinations. The scheduler considers all of them.
const SOME_NODES: &str = "/api/v1/nodes?limit=100";

#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub deployment: WorkloadObject,
    pub record: Option<ConfigMap>,
    pub budgets: Vec<Budget>,
    /// The Deployment's pods that are neither terminating nor finished.
    pub pods: Vec<Pod>,
    /// Includes the nodes of `pods`.
    pub nodes: Vec<Node>,
}

pub fn record_path() -> String {
    format!("{CONFIG_MAPS}/{RECORD}")
}

/// Returns `None` if the cluster has no CoreDNS Deployment. It bypasses the API server's cache, which may not show an eviction yet.
pub async fn read(api: &mut Api) -> Result<Option<Snapshot>, Problem> {
    let Some(deployment) = api.get(&Workload::coredns().path()).await? else {
        return Ok(None);
    };
    let record = api.get(&record_path()).await?;
    let budgets = api.list(BUDGETS).await?;
    let mut pods = api.list(DNS_PODS).await?;
    pods.retain(is_live_replica);
    let (mut nodes, _) = api.page::<Node>(SOME_NODES).await?;
    for node in pods.iter().map(|it| &it.spec.node_name) {
        if !node.is_empty() && !nodes.iter().any(|it| it.metadata.name == *node) {
            nodes.extend(api.get::<Node>(&node_path(node)).await?);
        }
    }
    Ok(Some(Snapshot {
        deployment,
        record,
        budgets,
        pods,
        nodes,
    }))
}

fn is_live_replica(pod: &Pod) -> bool {
    let hash = pod.metadata.labels.get("pod-template-hash");
    let owner = pod.metadata.owner_references.first();
    hash.is_some()
        && owner.and_then(|it| it.name.strip_prefix("coredns-")) == hash
        && !pod.metadata.is_terminating()
        && !pod.has_finished()
}
