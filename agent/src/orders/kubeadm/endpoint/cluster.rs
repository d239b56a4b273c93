//! Updates the endpoint and SANs in the cluster's ConfigMaps. kubeadm-config goes first: `kubeadm upgrade` derives the others from it.

use super::{host_port, url};
use crate::context::{Context, Done, Outcome};
use crate::kube::api::Api;
use crate::kube::endpoint::format_host_port;
use crate::kube::objects::tokens::{self, TOKENS};
use crate::kube::objects::{cluster_info, kube_proxy, kubeadm_config};
use crate::kubeadm::ownership;
use crate::kubeadm::wait::until;
use jiff::Timestamp;
use quorate_proto::v1::{Problem, SetClusterEndpoint};
use serde_json::Value;
use std::time::Duration;

/// Other clients rarely write to these objects. Each conflict costs one attempt.
const ATTEMPTS: usize = 10;
/// The controller manager signs whenever the object or a token changes. A new leader takes over within 15 s.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(context: &Context, order: &SetClusterEndpoint) -> Done {
    ownership::require(context)?;
    let endpoint = host_port(order.endpoint.as_ref())?;
    let wanted = endpoint.as_ref().map(format_host_port);
    let mut api = Api::new(&context.paths)?;
    let found = update(&mut api, kubeadm_config::PATH, |object| {
        kubeadm_config::endpoint_patch(object, wanted.as_deref(), &order.names, &order.drop)
    })
    .await?;
    if !found {
        return Err(Problem::new(
            "cluster-object",
            "the kubeadm-config ConfigMap does not exist",
        )
        .at(kubeadm_config::PATH)
        .because("it was deleted manually; kubeadm needs it to join and upgrade nodes")
        .next("upload it again with `kubeadm init phase upload-config kubeadm`"));
    }
    if let Some(endpoint) = &endpoint {
        let server = url(endpoint);
        let info = |object: &Value| cluster_info::server_patch(object, &server);
        // Some administrators delete cluster-info because it is public. Nodes then cannot join with a token.
        if update(&mut api, cluster_info::PATH, info).await? {
            wait_until_signed(context, &mut api).await?;
        }
        let proxy = |object: &Value| kube_proxy::server_patch(object, &server);
        update(&mut api, kube_proxy::PATH, proxy).await?;
    }
    Ok(Outcome::done())
}

/// Patches an object and retries on conflicts. Returns whether the object exists.
async fn update(
    api: &mut Api,
    path: &str,
    change: impl Fn(&Value) -> Result<Option<Value>, Problem>,
) -> Result<bool, Problem> {
    for _ in 0..ATTEMPTS {
        let Some(object) = api.get(path).await? else {
            return Ok(false);
        };
        let Some(patch) = change(&object)? else {
            return Ok(true);
        };
        if api.merge(path, &patch).await?.is_some() {
            return Ok(true);
        }
    }
    Err(Problem::new(
        "api-refused",
        "every attempt to update the object conflicted with another write",
    )
    .at(path))
}

/// Waits until cluster-info is signed for every signing token. Until then, a join would hang and fail.
async fn wait_until_signed(context: &Context, api: &mut Api) -> Result<(), Problem> {
    until(
        context,
        "signatures of cluster-info",
        SIGNING_TIMEOUT,
        async || {
            let list = api.get(TOKENS).await?.unwrap_or_default();
            let info = api.get(cluster_info::PATH).await?.unwrap_or_default();
            let signed = cluster_info::signer_ids(&info);
            let mut wanted = tokens::signing_ids(&list, Timestamp::now());
            wanted.retain(|id| !signed.contains(id));
            match wanted.is_empty() {
                true => Ok(()),
                false => Err(Problem::new(
                    "cluster-info-unsigned",
                    format!(
                        "{} bootstrap tokens have no signature; kube-controller-manager may have no leader",
                        wanted.len()
                    ),
                )
                .at(cluster_info::PATH)),
            }
        },
    )
    .await
}
