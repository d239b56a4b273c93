//! Reads and writes the votes, EndpointSlices and pods. Reads come from the API server's cache, which answers while etcd elects a leader.

use super::endpoints::{self, PublishingService, ServingPod, Slice};
use super::probe::{self, Reply};
use super::scope::Scope;
use super::verdict::{Vote, Votes};
use crate::cluster_dns::snapshot::{RECORD, config_maps};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::fields::own_metadata;
use crate::kubernetes::health::dns;
use crate::kubernetes::objects::{in_system, nodes};
use crate::kubernetes::prelude::*;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Resource;
use quorate_proto::v1::{Code, Problem};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

/// The ConfigMap in which each control plane has a key for its vote.
const VOTES: &str = "quorate-silent-nodes";
const CONNECTIONS: usize = 8;
const PATCH_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn votes(client: &Client) -> Result<Votes, Problem> {
    let all = config_maps(client).find_cached(VOTES).await?;
    let texts = all.and_then(|it| it.data).unwrap_or_default();
    let read = |(voter, text): (String, String)| Some((voter, serde_json::from_str(&text).ok()?));
    Ok(texts.into_iter().filter_map(read).collect())
}

pub async fn cast(client: &Client, voter: &str, vote: &Vote) -> Result<(), Problem> {
    let maps = config_maps(client);
    let text = (!vote.nodes.is_empty()).then(|| json!(vote).to_string());
    let found = maps.find_cached(VOTES).await?;
    if found.as_ref().is_some_and(|map| !map.is_own()) {
        let problem = Problem::new(
            Code::ApiRefused,
            "cannot vote in a ConfigMap that quorate did not create",
        );
        return Err(problem
            .at(maps.path(VOTES))
            .next("move its data to another ConfigMap, and delete it"));
    }
    let first = ConfigMap {
        metadata: own_metadata(VOTES),
        data: text.clone().map(|text| [(voter.to_owned(), text)].into()),
        ..ConfigMap::default()
    };
    if found.is_none() && maps.create_if_absent(&first).await?.is_some() {
        return Ok(());
    }
    let merged = maps.merge(VOTES, &json!({"data": {voter: text}})).await?;
    merged.map(drop).ok_or_else(|| conflict(&maps.path(VOTES)))
}

pub async fn lease_renewal(client: &Client, node: &str) -> Result<Option<Timestamp>, Problem> {
    let lease = nodes::leases(client).find_cached(node).await?;
    Ok(lease.and_then(|it| it.spec?.renew_time.timestamp()))
}

pub async fn slices(client: &Client, scope: Scope) -> Result<Vec<Slice>, Problem> {
    let (api, selected) = match scope {
        Scope::AllServices => (Api::<Slice>::all(client.clone()), everything()),
        Scope::Dns if config_maps(client).find_cached(RECORD).await?.is_some() => {
            (in_system(client), everything().labels(dns::OF_SERVICE))
        }
        Scope::Dns => return Ok(Vec::new()),
    };
    let mut slices = api.list_cached(&selected).await?;
    slices.retain(endpoints::is_from_selector);
    Ok(slices)
}

async fn pods_on(client: &Client, node: &str) -> Result<Vec<ServingPod>, Problem> {
    Api::all(client.clone()).list_cached(&on_node(node)).await
}

/// Returns whether nothing was left to change. The slices come first, because their resource versions order the control planes' decisions,
/// and no controller manager may lead. The pods follow, because the EndpointSlice controller would restore their endpoints.
pub async fn withdraw(
    client: &Client,
    scope: Scope,
    lost: &BTreeSet<String>,
    answering: &BTreeSet<String>,
) -> Result<bool, Problem> {
    let services = Api::<PublishingService>::all(client.clone());
    let services = services.list_cached(&everything()).await?;
    let slices = endpoints::following_readiness(slices(client, scope).await?, &services);
    let mut spare = endpoints::spare_pods(&slices, lost, answering);
    let patch = |slice| Some((slice, endpoints::slice_patch(slice, &spare)?));
    let patches = Vec::from_iter(slices.iter().filter_map(patch));
    let mut is_settled = patches.is_empty();
    let merged = merge_all(&patches, |slice, patch| async move {
        let api = Api::<Slim<EndpointSlice>>::namespaced(client.clone(), slice.namespace_name());
        Ok(api.merge(slice.name(), patch).await?.is_some())
    })
    .await;
    for (slice, _) in patches
        .iter()
        .filter(|(slice, _)| !merged.contains(&slice.qualified_name()))
    {
        for uid in slice.endpoints.iter().filter_map(endpoints::pod_uid) {
            spare.remove(uid);
        }
    }
    for node in lost {
        let mut pods = pods_on(client, node).await?;
        pods.retain(|pod| spare.contains(pod.uid_str()));
        let now = now();
        let patch = |pod| Some((pod, endpoints::withdrawal(pod, &now)?));
        let patches = Vec::from_iter(pods.iter().filter_map(patch));
        is_settled &= patches.is_empty();
        let pods = merge_statuses(client, &patches).await;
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
pub async fn restore(client: &Client, scope: Scope, node: &str) -> Result<(), Problem> {
    let found = Api::<Node>::all(client.clone()).find_cached(node).await?;
    if !found.is_some_and(|it| it.is_ready()) {
        return Ok(());
    }
    let slices = slices(client, scope).await?;
    let addresses = endpoints::tcp_addresses(&slices, node);
    let pods = pods_on(client, node).await?;
    let now = now();
    let mut probes = Vec::new();
    for pod in &pods {
        if let Some(patch) = endpoints::restoration(pod, &now) {
            let own = addresses.iter().filter(|(uid, _)| *uid == pod.uid_str());
            let own = Vec::from_iter(own.map(|(_, address)| *address));
            probes.push(async move {
                matches!(probe::knock(&own, 2).await, Reply::Accepted(_)).then_some((pod, patch))
            });
        }
    }
    let patches = Vec::from_iter(join_all(probes).await.into_iter().flatten());
    let pods = merge_statuses(client, &patches).await;
    if pods > 0 {
        tracing::info!(node, pods, "returned the pods of a node to their Services");
    }
    Ok(())
}

fn now() -> String {
    format!("{:.0}", Timestamp::now())
}

/// Returns how many of the pods were changed.
async fn merge_statuses(client: &Client, patches: &[(&ServingPod, Value)]) -> usize {
    let merged = merge_all(patches, |pod, patch| async move {
        let api = Api::<ServingPod>::namespaced(client.clone(), pod.namespace_name());
        Ok(api.merge_status(pod.name(), patch).await?.is_some())
    });
    merged.await.len()
}

/// Sends the patches over several connections, and returns the qualified names of the objects that `merge` has changed.
async fn merge_all<'a, K: Resource, F: Future<Output = Result<bool, Problem>>>(
    patches: &'a [(&'a K, Value)],
    merge: impl Fn(&'a K, &'a Value) -> F,
) -> BTreeSet<String> {
    let merge = &merge;
    let mut writers = Vec::new();
    for share in patches.chunks(patches.len().div_ceil(CONNECTIONS).max(1)) {
        let mut share = Vec::from_iter(share);
        // The control planes do this at the same time. In different orders they share the work, and no patch always waits behind another.
        share.sort_by_cached_key(|_| rand::random::<u32>());
        writers.push(async move {
            let mut merged = Vec::new();
            for (object, patch) in share {
                match timeout(PATCH_TIMEOUT, merge(object, patch)).await {
                    Ok(Ok(true)) => merged.push(object.qualified_name()),
                    Ok(Ok(false)) => {}
                    Ok(Err(problem)) => {
                        tracing::warn!(%problem, "cannot change an endpoint's readiness")
                    }
                    Err(_) => break,
                }
            }
            merged
        });
    }
    join_all(writers).await.into_iter().flatten().collect()
}
