//! Updates the objects that kubeadm keeps in the cluster. An upgrade changes only the images of kube-proxy and CoreDNS, so the Corefile,
//! the replicas and all other changes to them are kept.

use super::daemon_set::Replaced;
use crate::context::{Context, Done, Outcome};
use crate::deployed::rollouts::{Failures, read_workloads};
use crate::host::logs::known_secrets;
use crate::kubeadm::bootstrap_token::Token;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::user_settings::Documents;
use crate::kubeadm::{ownership, wait};
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::kube_proxy;
use crate::kubernetes::prelude::*;
use crate::orders::install::packages::required;
use crate::orders::kubeadm::upload_config;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_proto::releases::{Minor, PROXY_MODE_PINNED};
use quorate_proto::v1::{Problem, UpdateCluster, UploadConfig};

pub async fn run(context: &Context, order: &UpdateCluster) -> Done {
    ownership::require(context)?;
    let cluster = context.cluster()?;
    let documents = Documents::of(cluster)?;
    let client = &client::admin(&context.paths)?;
    let mut addons = Vec::new();
    for (key, workload) in [
        ("proxy", Workload::kube_proxy()),
        ("dns", Workload::coredns()),
    ] {
        if !documents.disables(key)
            && let Some(before) = workload.rollout(client).await?
        {
            addons.push((workload, before.available));
        }
    }
    if !required::same(&order.from_version, &cluster.version) {
        let token = Token::random();
        let config = Config::build(cluster, context.node()?)?.without_user_tokens();
        let text = config.for_cluster_objects(&token.full());
        // This phase writes cluster-info and the RBAC rules for nodes.
        phase(context, &["bootstrap-token", "--skip-token-print"], &text).await?;
        token.revoke(client).await?;
        phase(context, &["upload-config", "all"], &text).await?;
        for (workload, _) in &addons {
            if *workload == Workload::kube_proxy() {
                pin_proxy_mode(client, &cluster.version).await?;
            }
            upload_config::set_image(context, workload, &text).await?;
        }
    }
    let settings = UploadConfig {
        previous_documents: order.previous_documents.clone(),
    };
    upload_config::run(context, &settings).await?;
    for (workload, available) in &addons {
        wait_for_rollout(context, client, workload, *available).await?;
    }
    Ok(Outcome::done())
}

/// Precedes the new image, whose pods read the mode when they start.
async fn pin_proxy_mode(client: &Client, version: &str) -> Result<(), Problem> {
    if Minor::parse(version) >= Some(PROXY_MODE_PINNED) {
        let pin = |object: &ConfigMap| Ok(kube_proxy::mode_patch(object));
        in_system(client).update(kube_proxy::NAME, pin).await?;
    }
    Ok(())
}

/// Pods that were unavailable before the update need not become available.
async fn wait_for_rollout(
    context: &Context,
    client: &Client,
    workload: &Workload,
    available: u64,
) -> Result<(), Problem> {
    let what = format!("the rollout of {}", workload.name);
    let mut failures = Failures::default();
    let mut replaced = Replaced::default();
    let secrets = known_secrets(context.material.as_deref());
    // The inner result ends the wait.
    wait::until(context, &what, context.time_left(), async || {
        let seen = read_workloads(client, std::slice::from_ref(workload)).await?;
        let Some((_, rollout)) = seen.first() else {
            return Ok(Ok(()));
        };
        if rollout.updated && rollout.available >= available.min(rollout.desired) {
            return Ok(Ok(()));
        }
        if let Some(problem) = failures
            .permanent(client, &seen, false, &[], &secrets)
            .await?
        {
            return Ok(Err(problem));
        }
        if *workload == Workload::kube_proxy() && replaced.advance(context, client).await? {
            return Ok(Ok(()));
        }
        Err(rollout.problem(client, workload, &secrets).await)
    })
    .await?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;
    use serde_json::json;

    #[tokio::test]
    async fn kube_proxys_mode_is_pinned_from_the_release_on_in_which_kubeadm_does_so() {
        let fake = FakeApi::start().await;

        fake.put(
            kube_proxy::PATH,
            json!({"metadata": {}, "data": {"config.conf": "mode: ''\n"}}),
        );
        for (version, text) in [("v1.36.8", "mode: ''\n"), ("v1.37.0", "mode: iptables\n")] {
            pin_proxy_mode(&fake.kube(), version).await.unwrap();
            assert_eq!(fake.get(kube_proxy::PATH)["data"]["config.conf"], text);
        }
    }
}
