//! Gives the kubelet and the DNS pods the name servers that the node has now.

use crate::cluster_dns::node_resolver::NodeResolver;
use crate::cluster_dns::upstream::{self, Outdated};
use crate::context::Context;
use crate::host::{files, resolv_conf};
use crate::kubeadm::{pending_restarts, wait};
use crate::kubernetes::health::dns;
use crate::kubernetes::objects::{in_system, pods};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Endpoints, Pod};
use quorate_proto::v1::{Code, Problem};
use std::net::IpAddr;
use std::time::Duration;

const DNS_PORT: u16 = 53;
/// For an evicted pod to end, or for its successor to become ready.
const REPLACED_WITHIN: Duration = Duration::from_secs(120);

/// The change is a local edit, which updates keep.
pub async fn use_the_hosts_file(context: &Context) -> Result<(), Problem> {
    use resolv_conf::{OF_HOST, OF_RESOLVED};
    let paths = &context.paths;
    let resolver = NodeResolver::of_running_kubelet(paths).await;
    if resolver.is_some_and(|it| it.can_use_the_hosts_file(paths)) {
        let config = paths.kubelet("config.yaml");
        let text = files::read_text(&config)?.replace(OF_RESOLVED, OF_HOST);
        files::write_like(&config, &config, text.as_bytes())?;
        context.say(format!("set the kubelet's resolvConf to {OF_HOST}"));
    }
    pending_restarts::restart_kubelet(context).await
}

/// An eviction respects the DNS pods' budget. An adopted cluster may have none, so it also waits for another ready pod.
pub async fn evict_outdated_dns(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    let node = &context.node()?.name;
    let Some(resolver) = NodeResolver::of_running_kubelet(paths).await else {
        return Ok(());
    };
    let client = client::kubelet(paths)?;
    for Outdated { pod, .. } in upstream::outdated(paths, node, &resolver).await? {
        require_an_answer(&files::text_or_empty(&paths.at(&resolver.file))).await?;
        let name = pod.name();
        let what = format!("the DNS pod {name} to be evicted while another one is ready");
        wait::until(context, &what, REPLACED_WITHIN, async || {
            require_another(&client, &pod).await?;
            pods::evict(&client, &pod).await
        })
        .await?;
        context.say(format!("evicted the DNS pod {name}"));
        // Until then, the Endpoints may still list it.
        wait::until(context, "the DNS pod to end", REPLACED_WITHIN, async || {
            let remaining = upstream::pods(&client, node).await?;
            match remaining
                .iter()
                .any(|it| it.metadata.uid == pod.metadata.uid)
            {
                true => Err(Problem::new(Code::NotReady, format!("{name} still runs"))),
                false => Ok(()),
            }
        })
        .await?;
    }
    Ok(())
}

/// A pod is ready whether or not its name servers answer, so a mistyped one would replace all that work.
async fn require_an_answer(of_node: &str) -> Result<(), Problem> {
    let servers = resolv_conf::name_servers(of_node);
    for server in servers.iter().take(upstream::MAX_SERVERS) {
        if let Ok(address) = server.parse::<IpAddr>()
            && dns::answers((address, DNS_PORT).into()).await
        {
            return Ok(());
        }
    }
    let what = format!("no new name server answers: {}", servers.join(", "));
    Err(Problem::new(Code::ResolverChanged, what)
        .next("correct the node's name servers, and run the repair again; the DNS pods keep their former ones"))
}

/// A kubelet may read the Endpoints of a Service, but not its EndpointSlices. Their `addresses` have only the ready pods.
async fn require_another(client: &Client, pod: &Pod) -> Result<(), Problem> {
    let endpoints = in_system::<Endpoints>(client).find("kube-dns").await?;
    let subsets = endpoints.iter().flat_map(|it| items(&it.subsets));
    let mut ready = subsets.flat_map(|it| items(&it.addresses));
    match ready.any(|it| {
        it.target_ref
            .as_ref()
            .is_none_or(|it| it.uid != pod.metadata.uid)
    }) {
        true => Ok(()),
        false => Err(Problem::new(
            Code::NotReady,
            "no other DNS pod is ready; to replace the only one, run: kubectl -n kube-system rollout restart deployment/coredns",
        )),
    }
}
