//! Updates the endpoint and SANs in the cluster's ConfigMaps. kubeadm-config goes first: `kubeadm upgrade` derives the others from it.

use super::{host_port, url};
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubeadm::wait::{ready_if, until};
use crate::kubernetes::endpoint::format_host_port;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::tokens;
use crate::kubernetes::objects::{cluster_info, kube_proxy, kubeadm_config};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::v1::{Code, Problem, SetClusterEndpoint};
use std::time::Duration;

/// The controller manager signs whenever the object or a token changes. A new leader takes over within 15 s.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(context: &Context, order: &SetClusterEndpoint) -> Done {
    ownership::require(context)?;
    let endpoint = host_port(order.endpoint.as_ref())?;
    let wanted = endpoint.as_ref().map(format_host_port);
    let client = &client::admin(&context.paths)?;
    let found = in_system(client)
        .update(kubeadm_config::NAME, |object| {
            kubeadm_config::endpoint_patch(object, wanted.as_deref(), &order.names, &order.drop)
        })
        .await?;
    if !found {
        return Err(Problem::new(
            Code::ClusterObject,
            "the kubeadm-config ConfigMap does not exist",
        )
        .at("ConfigMap kube-system/kubeadm-config")
        .because("it was deleted manually; kubeadm needs it to join and upgrade nodes")
        .next("upload it again with `kubeadm init phase upload-config kubeadm`"));
    }
    if let Some(endpoint) = &endpoint {
        let server = url(endpoint);
        let info = |object: &ConfigMap| cluster_info::server_patch(object, &server);
        // Some administrators delete cluster-info because it is public. Nodes then cannot join with a token.
        if cluster_info::api(client)
            .update(cluster_info::NAME, info)
            .await?
        {
            wait_until_signed(context, client).await?;
        }
        let proxy = |object: &ConfigMap| kube_proxy::server_patch(object, &server);
        in_system(client).update(kube_proxy::NAME, proxy).await?;
    }
    Ok(Outcome::done())
}

/// Waits until cluster-info is signed for every signing token. Until then, a join would hang and fail.
async fn wait_until_signed(context: &Context, client: &Client) -> Result<(), Problem> {
    let maps = cluster_info::api(client);
    until(context, "signatures of cluster-info",
        SIGNING_TIMEOUT,
        async || {
            let list = tokens::list(client).await?;
            let info = maps.get(cluster_info::NAME).await.map_err(client::problem)?;
            let count = tokens::unsigned(&info, &list);
            let otherwise = format!("{count} bootstrap tokens have no signature; kube-controller-manager may have no leader");
            ready_if(count == 0, &otherwise).map_err(|it| it.at(maps.path(cluster_info::NAME)))
        },
    )
    .await
}
