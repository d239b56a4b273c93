//! Reads and writes the votes, EndpointSlices and pods. Reads come from the API server's cache, which answers while etcd elects a leader.

use super::endpoints;
use super::probe::{self, Reply};
use super::scope::Scope;
use super::verdict::{Vote, Votes};
use crate::cluster_dns::snapshot::{CONFIG_MAPS, record_path};
use crate::kubernetes::api::{Api, cached, conflict, percent_encode, target};
use crate::kubernetes::health::dns;
use crate::kubernetes::objects::nodes::{lease_path, node_path, pods_path};
use crate::kubernetes::types::{ConfigMap, EndpointSlice, Lease, Metadata, Node, Pod};
use crate::paths::Paths;
use jiff::Timestamp;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The ConfigMap in which each control plane has a key for its vote.
const VOTES: &str = "quorate-silent-nodes";
const DISCOVERY: &str = "/apis/discovery.k8s.io/v1";
const CONNECTIONS: usize = 8;
const PATCH_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn votes(api: &mut Api) -> Result<Votes, Problem> {
    let all: ConfigMap = api
        .get_or_empty(&cached(&format!("{CONFIG_MAPS}/{VOTES}")))
        .await?;
    let read = |(voter, text): (String, String)| Some((voter, serde_json::from_str(&text).ok()?));
    Ok(all.data.0.into_iter().filter_map(read).collect())
}

pub async fn cast(api: &mut Api, voter: &str, vote: &Vote) -> Result<(), Problem> {
    let path = format!("{CONFIG_MAPS}/{VOTES}");
    let text = (!vote.nodes.is_empty()).then(|| json!(vote).to_string());
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": Metadata::own(VOTES), "data": {voter: text}});
    let found = api.get::<ConfigMap>(&cached(&path)).await?;
    if found.as_ref().is_some_and(|map| !map.metadata.is_own()) {
        let problem = Problem::new(
            Code::ApiRefused,
            "cannot vote in a ConfigMap that quorate did not create",
        );
        return Err(problem
            .at(&path)
            .next("move its data to another ConfigMap, and delete it"));
    }
    if found.is_none() && api.create(CONFIG_MAPS, &object).await?.is_some() {
        return Ok(());
    }
    api.merge(&path, &object)
        .await?
        .map(drop)
        .ok_or_else(|| conflict(&path))
}

pub async fn lease_renewal(api: &mut Api, node: &str) -> Result<Option<Timestamp>, Problem> {
    let path = lease_path(&percent_encode(node));
    Ok(api
        .get_or_empty::<Lease>(&cached(&path))
        .await?
        .spec
        .renew_time)
}

pub async fn slices(api: &mut Api, scope: Scope) -> Result<Vec<EndpointSlice>, Problem> {
    let path = match scope {
        Scope::AllServices => format!("{DISCOVERY}/endpointslices"),
        Scope::Dns if api.exists(&cached(&record_path())).await? => dns::slices_path(),
        Scope::Dns => return Ok(Vec::new()),
    };
    let mut slices = api.list(&cached(&path)).await?;
    slices.retain(endpoints::is_from_selector);
    Ok(slices)
}

async fn pods_on(api: &mut Api, node: &str) -> Result<Vec<Pod>, Problem> {
    let path = pods_path(&percent_encode(node));
    api.list(&cached(&path)).await
}

/// Returns whether nothing was left to change. The slices come first, because their resource versions order the control planes' decisions,
/// and no controller manager may lead. The pods follow, because the EndpointSlice controller would restore their endpoints.
pub async fn withdraw(
    api: &mut Api,
    paths: &Paths,
    scope: Scope,
    lost: &BTreeSet<String>,
    answering: &BTreeSet<String>,
) -> Result<bool, Problem> {
    let services = api.list(&cached("/api/v1/services")).await?;
    let slices = endpoints::following_readiness(slices(api, scope).await?, &services);
    let mut spare = endpoints::spare_pods(&slices, lost, answering);
    let path = |slice: &EndpointSlice| {
        format!(
            "{DISCOVERY}/namespaces/{}/endpointslices/{}",
            slice.metadata.namespace, slice.metadata.name
        )
    };
    let patch = |slice| Some((path(slice), endpoints::slice_patch(slice, &spare)?));
    let patches = Vec::from_iter(slices.iter().filter_map(patch));
    let mut is_settled = patches.is_empty();
    let failed = merge_all(paths, &patches).await?;
    for slice in slices.iter().filter(|slice| failed.contains(&path(slice))) {
        for uid in slice
            .endpoints
            .iter()
            .filter_map(|endpoint| endpoints::pod_uid(endpoint))
        {
            spare.remove(uid);
        }
    }
    for node in lost {
        let mut pods = pods_on(api, node).await?;
        pods.retain(|pod| spare.contains(pod.metadata.uid.as_str()));
        let patch = |pod| status_patch(pod, endpoints::withdrawal);
        let patches = Vec::from_iter(pods.iter().filter_map(patch));
        is_settled &= patches.is_empty();
        let pods = patches.len() - merge_all(paths, &patches).await?.len();
        if pods > 0 {
            tracing::warn!(
                node,
                pods,
                "withdrew the pods of a lost node from their Services"
            );
        }
    }
    Ok(is_settled)
}

/// Makes the withdrawn pods ready that accept a connection, which those of a rebooted machine do not. It leaves the others to the kubelet,
/// and all of them once Kubernetes itself has given up on the node.
pub async fn restore(
    api: &mut Api,
    paths: &Paths,
    scope: Scope,
    node: &str,
) -> Result<(), Problem> {
    if !api
        .get_or_empty::<Node>(&cached(&node_path(node)))
        .await?
        .is_ready()
    {
        return Ok(());
    }
    let slices = slices(api, scope).await?;
    let addresses = endpoints::tcp_addresses(&slices, node);
    let mut probes = JoinSet::new();
    for pod in pods_on(api, node).await? {
        if let Some(patch) = status_patch(&pod, endpoints::restoration) {
            let own = addresses.iter().filter(|(uid, _)| *uid == pod.metadata.uid);
            let own = Vec::from_iter(own.map(|(_, address)| *address));
            probes.spawn(async move {
                matches!(probe::knock(&own, 2).await, Reply::Accepted(_)).then_some(patch)
            });
        }
    }
    let patches = Vec::from_iter(probes.join_all().await.into_iter().flatten());
    let pods = patches.len() - merge_all(paths, &patches).await?.len();
    if pods > 0 {
        tracing::info!(node, pods, "returned the pods of a node to their Services");
    }
    Ok(())
}

fn status_patch(pod: &Pod, build: fn(&Pod, &str) -> Option<Value>) -> Option<(String, Value)> {
    let patch = build(pod, &format!("{:.0}", Timestamp::now()))?;
    Some((format!("{}/status", pod.path()), patch))
}

/// Applies each patch to its path, and returns the paths where that failed.
async fn merge_all(
    paths: &Paths,
    patches: &[(String, Value)],
) -> Result<BTreeSet<String>, Problem> {
    let target = target(paths)?;
    let mut writers = JoinSet::new();
    for share in patches.chunks(patches.len().div_ceil(CONNECTIONS).max(1)) {
        let mut api = Api::at(target.clone());
        let mut share = share.to_vec();
        // The control planes do this at the same time. In different orders they share the work, and no patch always waits behind another.
        share.sort_by_cached_key(|_| rand::random::<u32>());
        writers.spawn(async move {
            let mut merged = Vec::new();
            for (path, patch) in share {
                match timeout(PATCH_TIMEOUT, api.merge(&path, &patch)).await {
                    Ok(Ok(object)) => merged.extend(object.map(|_| path)),
                    Ok(Err(problem)) => {
                        tracing::warn!(%problem, "cannot change an endpoint's readiness")
                    }
                    Err(_) => break,
                }
            }
            merged
        });
    }
    let merged = BTreeSet::from_iter(writers.join_all().await.into_iter().flatten());
    Ok(&BTreeSet::from_iter(patches.iter().map(|(path, _)| path.clone())) - &merged)
}
