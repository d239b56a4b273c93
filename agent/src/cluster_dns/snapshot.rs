//! Reads the objects that decide where the cluster DNS runs.

use crate::json::array;
use crate::kube::api::Api;
use crate::kube::health::workload::Workload;
use crate::kube::objects::nodes::node_path;
use quorate_proto::v1::Problem;
use serde_json::Value;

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
    pub deployment: Value,
    pub record: Option<Value>,
    pub budgets: Vec<Value>,
    /// The Deployment's pods that are neither terminating nor finished.
    pub pods: Vec<Value>,
    /// Includes the nodes of `pods`.
    pub nodes: Vec<Value>,
}

pub fn record_path() -> String {
    format!("{CONFIG_MAPS}/{RECORD}")
}

pub fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Returns `None` if the cluster has no CoreDNS Deployment. It bypasses the API server's cache, which may not show an eviction yet.
pub async fn read(api: &mut Api) -> Result<Option<Snapshot>, Problem> {
    let Some(deployment) = api.get(&Workload::coredns().path()).await? else {
        return Ok(None);
    };
    let items = |list: Option<Value>| array(&list.unwrap_or_default()["items"]).to_vec();
    let record = api.get(&record_path()).await?;
    let budgets = items(api.get(BUDGETS).await?);
    let mut pods = items(api.get(DNS_PODS).await?);
    pods.retain(is_live_replica);
    let mut nodes = items(api.get_one(SOME_NODES).await?);
    for pod in &pods {
        if let Some(node) = pod["spec"]["nodeName"].as_str()
            && !nodes.iter().any(|it| name(it) == node)
        {
            nodes.extend(api.get(&node_path(node)).await?);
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

fn is_live_replica(pod: &Value) -> bool {
    let metadata = &pod["metadata"];
    let hash = metadata["labels"]["pod-template-hash"].as_str();
    let owner = metadata["ownerReferences"][0]["name"].as_str();
    hash.is_some()
        && owner.and_then(|it| it.strip_prefix("coredns-")) == hash
        && metadata["deletionTimestamp"].is_null()
        && pod["status"]["phase"] != "Failed"
        && pod["status"]["phase"] != "Succeeded"
}
