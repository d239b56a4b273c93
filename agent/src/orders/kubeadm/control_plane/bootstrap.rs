//! Creates the objects that `kubeadm init` puts into a new cluster.
//!
//! It calls the API server at this node's own address, because the endpoint may not work yet.

use crate::context::Context;
use crate::host::files;
use crate::kubeadm::bootstrap_token::Token;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::layout::SUPER_ADMIN;
use crate::kubeadm::user_settings::Documents;
use crate::kubeadm::wait;
use crate::kubernetes::kubeconfig::{Kubeconfig, with_server};
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::pods::BriefPod;
use crate::kubernetes::objects::{cluster_info, kube_proxy};
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use crate::net::http::authority;
use crate::orders::spread_dns;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use quorate_proto::kubeadm::{API_PORT, node_endpoint};
use quorate_proto::releases;
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::time::Duration;

/// The controller manager writes 20 objects a second.
const STATUS_TIMEOUT: Duration = Duration::from_secs(90);

pub async fn run(context: &Context, config: &Config) -> Result<(), Problem> {
    if calls_local_api_server(config.version()) {
        return create_objects(context, config).await;
    }
    set_admin_server(context, &local_url(context)?)?;
    create_objects(context, config).await?;
    let endpoint = endpoint_url(context)?;
    correct_cluster_info(context, &endpoint).await?;
    set_admin_server(context, &endpoint)
}

/// These objects are independent of each other, except that some need the Node to exist.
async fn create_objects(context: &Context, config: &Config) -> Result<(), Problem> {
    let token = Token::random();
    let text = config.for_cluster_objects(&token.full());
    // The first phase also authorizes the administrator's certificate, which the later phases and the agent use.
    phase(context, &["bootstrap-token", "--skip-token-print"], &text).await?;
    let node = async {
        wait::registered(context).await?;
        phase(context, &["upload-config", "all"], &text).await
    };
    tokio::try_join!(node, install_addons(context, &text))?;
    if !config.has_user_tokens() {
        token.revoke(&client::admin(&context.paths)?).await?;
    }
    Ok(())
}

async fn install_addons(context: &Context, config: &str) -> Result<(), Problem> {
    if context.restored_snapshot().is_some() {
        return move_kube_proxy(context).await;
    }
    if let Some(addon) = addon_phase(&Documents::of(context.cluster()?)?) {
        phase(context, &["addon", addon], config).await?;
        spread_dns::patch_new_deployment(context).await?;
    }
    request_cpu_for_kube_proxy(context).await
}

/// A restored cluster keeps its add-ons with their edits. Only the endpoint may have changed.
async fn move_kube_proxy(context: &Context) -> Result<(), Problem> {
    let url = endpoint_url(context)?;
    let client = &client::admin(&context.paths)?;
    in_system(client)
        .update(kube_proxy::NAME, |object| {
            kube_proxy::server_patch(object, &url)
        })
        .await?;
    let server = url.trim_start_matches("https://");
    let annotate = |set: &DaemonSet| {
        let earlier = kube_proxy::template_endpoint(set);
        Ok(earlier.map(|_| kube_proxy::template_patch(server)))
    };
    in_system(client)
        .update(kube_proxy::NAME, annotate)
        .await
        .map(drop)
}

/// The workloads of a restored cluster count the lost pods as ready until their controllers have run, and a wait for an add-on would
/// believe that.
pub async fn wait_for_current_statuses(context: &Context) -> Result<(), Problem> {
    let client = &client::admin(&context.paths)?;
    let what = "the controllers to notice the lost pods";
    let current = wait::until(context, what, STATUS_TIMEOUT, async || {
        let claimed = claimed_pods::<DaemonSet>(client).await?
            + claimed_pods::<Deployment>(client).await?
            + claimed_pods::<StatefulSet>(client).await?;
        let pods = Api::<BriefPod>::all(client.clone())
            .list_cached(&everything())
            .await?;
        let ready = pods.iter().filter(|it| it.is_ready() && !it.is_static());
        let is_current = claimed <= ready.count();
        wait::ready_if(is_current, "workloads count pods that no longer exist")
    });
    if let Err(problem) = current.await {
        context.warn(problem);
    }
    Ok(())
}

/// The ready pods of all workloads of a kind, as their controller has last counted them.
async fn claimed_pods<K>(client: &Client) -> Result<usize, Problem>
where
    K: kube::Resource<DynamicType = ()> + Clone + std::fmt::Debug,
{
    /// A DaemonSet has only the first field, and the other kinds only the second.
    #[derive(Clone, Debug, Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Counts {
        number_ready: usize,
        ready_replicas: usize,
    }
    let workloads = Api::<Slim<K, IgnoredAny, Counts>>::all(client.clone());
    let all = workloads.list_cached(&everything()).await?;
    Ok(all
        .iter()
        .map(|it| it.status.number_ready + it.status.ready_replicas)
        .sum())
}

pub async fn request_cpu_for_kube_proxy(context: &Context) -> Result<(), Problem> {
    let daemon_sets = in_system::<Verbatim<DaemonSet>>(&client::admin(&context.paths)?);
    let request = |set: &Verbatim<DaemonSet>| Ok(kube_proxy::request_patch(set.json()));
    daemon_sets
        .update(kube_proxy::NAME, request)
        .await
        .map(drop)
}

/// `kubeadm init` skips the phases of disabled add-ons, but the phases themselves install them regardless.
fn addon_phase(documents: &Documents) -> Option<&'static str> {
    match (documents.disables("dns"), documents.disables("proxy")) {
        (false, false) => Some("all"),
        (false, true) => Some("coredns"),
        (true, false) => Some("kube-proxy"),
        (true, true) => None,
    }
}

/// Whether `kubeadm init` of this version calls the local API server. Older versions call the endpoint.
fn calls_local_api_server(version: &str) -> bool {
    releases::parse_version(version).is_some_and(releases::init_calls_local_api_server)
}

fn local_url(context: &Context) -> Result<String, Problem> {
    let (host, port) = client::local_endpoint(&context.paths)?;
    Ok(format!("https://{}", authority(&host, port)))
}

fn endpoint_url(context: &Context) -> Result<String, Problem> {
    match node_endpoint(context.cluster()?) {
        Some(endpoint) => {
            let port = u16::try_from(endpoint.port).unwrap_or(API_PORT);
            Ok(format!("https://{}", authority(&endpoint.host, port)))
        }
        None => local_url(context),
    }
}

/// Sets the server in the admin kubeconfigs. The next run corrects an interrupted one.
fn set_admin_server(context: &Context, url: &str) -> Result<(), Problem> {
    for name in ["admin.conf", SUPER_ADMIN] {
        let file = context.paths.kubernetes(name);
        if Kubeconfig::read(&file)?.server != url {
            let text = files::read_text(&file)?;
            files::write_atomic(&file, with_server(&text, url).as_bytes(), 0o600)?;
        }
    }
    Ok(())
}

/// Points cluster-info to the endpoint. kubeadm copied the local address into it from admin.conf.
async fn correct_cluster_info(context: &Context, url: &str) -> Result<(), Problem> {
    let maps = cluster_info::api(&client::admin(&context.paths)?);
    let info = maps
        .get(cluster_info::NAME)
        .await
        .map_err(client::problem)?;
    let corrected = with_server(cluster_info::kubeconfig(&info)?, url);
    let patch = cluster_info::kubeconfig_patch(&info, &corrected);
    maps.merge(cluster_info::NAME, &patch).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_which_kubeadm_versions_call_the_local_api_server() {
        for (version, expected) in [
            ("v1.31.13", false),
            ("v1.32.12", false),
            ("v1.33.11", false),
            ("v1.33.12", true),
            ("v1.33.13", true),
            ("v1.34.7", false),
            ("v1.34.8", true),
            ("v1.35.4", false),
            ("v1.35.5", true),
            ("v1.36.0", false),
            ("v1.36.1", true),
            ("v1.37.0-rc.0", true),
            ("v2.0.0", true),
            ("", false),
        ] {
            assert_eq!(calls_local_api_server(version), expected, "{version}");
        }
    }

    #[test]
    fn disabled_addons_are_not_installed() {
        for (settings, expected) in [
            ("dns: {disabled: false}", Some("all")),
            ("proxy: {disabled: true}", Some("coredns")),
            ("dns: {disabled: true}", Some("kube-proxy")),
            ("dns: {disabled: true}, proxy: {disabled: true}", None),
        ] {
            let cluster = quorate_proto::v1::ClusterConfig {
                kubeadm_documents: vec![format!("{{kind: ClusterConfiguration, {settings}}}")],
                ..Default::default()
            };
            let found = addon_phase(&Documents::of(&cluster).unwrap());
            assert_eq!(found, expected, "{settings}");
        }
    }
}
