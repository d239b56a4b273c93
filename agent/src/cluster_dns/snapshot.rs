//! Reads the objects that decide where the cluster DNS runs.

use crate::kubernetes::objects::in_system;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use quorate_proto::v1::Problem;

pub const COREDNS: &str = "coredns";
/// The ConfigMap that records that quorate manages the cluster DNS. `kubeadm upgrade` would erase a record on the Deployment.
pub const RECORD: &str = "quorate-dns";
/// Selects the pods of the `kube-dns` Service.
pub const DNS_PODS: &str = "k8s-app=kube-dns";
/// Node objects are large, so only this many are considered as destinations. The scheduler considers all of them.
const SOME_NODES: u32 = 100;

#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub deployment: Verbatim<Deployment>,
    pub record: Option<ConfigMap>,
    pub budgets: Vec<PodDisruptionBudget>,
    /// The Deployment's pods that are neither terminating nor finished.
    pub pods: Vec<Pod>,
    /// Includes the nodes of `pods`.
    pub nodes: Vec<Node>,
}

pub fn config_maps(client: &Client) -> Api<ConfigMap> {
    in_system(client)
}

pub fn deployments(client: &Client) -> Api<Verbatim<Deployment>> {
    in_system(client)
}

pub fn budgets(client: &Client) -> Api<PodDisruptionBudget> {
    in_system(client)
}

/// Returns `None` if the cluster has no CoreDNS Deployment. It bypasses the API server's cache, which may not show an eviction yet.
pub async fn read(client: &Client) -> Result<Option<Snapshot>, Problem> {
    let Some(deployment) = deployments(client).find(COREDNS).await? else {
        return Ok(None);
    };
    let record = config_maps(client).find(RECORD).await?;
    let budgets = budgets(client).list_all(&everything()).await?;
    let mut pods = in_system::<Pod>(client)
        .list_all(&everything().labels(DNS_PODS))
        .await?;
    pods.retain(is_live_replica);
    let all_nodes = Api::<Node>::all(client.clone());
    let some = all_nodes.list(&everything().limit(SOME_NODES)).await;
    let mut nodes = some.map_err(client::problem)?.items;
    for pod in &pods {
        let node = pod.node_name();
        if !node.is_empty() && !nodes.iter().any(|it| it.name() == node) {
            nodes.extend(all_nodes.find(node).await?);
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
    let hash = pod.label("pod-template-hash");
    let owner = pod.owner_references().first();
    hash.is_some()
        && owner.and_then(|it| it.name.strip_prefix("coredns-")) == hash
        && !pod.is_terminating()
        && !pod.has_finished()
}
