//! Waits, with a timeout, for this node's kubelet and API server by probing them directly.

use super::crash_loop::{self, API_SERVER, ETCD};
use super::kubelet::SERVING;
use crate::context::Context;
use crate::host::kubelet_settings;
use crate::kubernetes::kubelet_probe::kubelet_health;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;

use crate::net::forward;
use crate::net::http::{Call, Connection, Response, Target};
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};

/// A tenth of the API server's fastest start. The probes are cheap.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// An API server that has just started may respond slowly.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The coordinator approves a request within seconds.
const SERVING_TIMEOUT: Duration = Duration::from_secs(60);
/// kubeadm's own limit for control plane components and for the kubelet.
pub const START_TIMEOUT: Duration = Duration::from_secs(240);

/// Polls until `probe` succeeds, `limit` has passed, or the order's deadline is reached.
pub async fn until<T>(
    context: &Context,
    what: &str,
    limit: Duration,
    mut probe: impl AsyncFnMut() -> Result<T, Problem>,
) -> Result<T, Problem> {
    let limit = limit.min(context.time_left());
    let end = Instant::now() + limit;
    loop {
        match probe().await {
            Ok(answer) => return Ok(answer),
            Err(problem) if Instant::now() >= end => {
                let node = context.node().map_or("NODE", |node| &node.name);
                let what = format!("timed out after {} s waiting for {what}", limit.as_secs());
                return Err(Problem::new(Code::NotReady, what)
                    .at(problem.r#where)
                    .because(problem.what)
                    .next(format!("quorate check; quorate logs {node} kubelet")));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// The result of a probe that tests a condition.
pub fn ready_if(is_ready: bool, otherwise: &str) -> Result<(), Problem> {
    match is_ready {
        true => Ok(()),
        false => Err(Problem::new(Code::NotReady, otherwise)),
    }
}

/// Like [`until`], for something that needs the kubelet and these static pods. Fails early if one of them cannot start.
pub async fn until_started<T>(
    context: &Context,
    what: &str,
    pods: &[&'static str],
    probe: impl AsyncFnMut() -> Result<T, Problem>,
) -> Result<T, Problem> {
    crash_loop::guard(context, pods, until(context, what, START_TIMEOUT, probe)).await
}

/// Waits until this node's API server reports that it is ready, and then lets it have its own connections again.
pub async fn api_ready(context: &Context) -> Result<(), Problem> {
    let target = client::admin_target(&context.paths)?;
    let what = "kube-apiserver on this node to become ready";
    until_started(context, what, &[ETCD, API_SERVER], async || {
        let answer = readyz(&target).await?;
        let otherwise = format!("/readyz returned HTTP {}", answer.status);
        ready_if(answer.success(), &otherwise).map_err(|problem| problem.at(target.url()))
    })
    .await?;
    if context.has_external_balancer() {
        forward::end().await;
    }
    Ok(())
}

/// Waits until this node's API server responds, even if it is not ready.
pub async fn api_responding(context: &Context) -> Result<(), Problem> {
    let target = client::admin_target(&context.paths)?;
    let what = "kube-apiserver on this node to respond";
    until_started(context, what, &[ETCD, API_SERVER], async || {
        readyz(&target).await.map(drop)
    })
    .await
}

async fn readyz(target: &Target) -> Result<Response, Problem> {
    let mut connection = Connection::open(target, REQUEST_TIMEOUT).await?;
    connection.call(Call::get("/readyz"), REQUEST_TIMEOUT).await
}

/// Waits until the kubelet has registered this node.
pub async fn registered(context: &Context) -> Result<Node, Problem> {
    let name = &context.node()?.name;
    let nodes = Api::<Node>::all(client::admin(&context.paths)?);
    // Older releases of kubeadm point a control plane's kubelet to the endpoint.
    let what = match context.has_external_balancer() && !context.cluster()?.node_local {
        true => {
            "the kubelet to register its node (if the load balancer drops a backend's own connections, set loadBalancer.nodeLocal: true)"
        }
        false => "the kubelet to register its node",
    };
    until_started(context, what, &[ETCD, API_SERVER], async || {
        let node = nodes.find(name).await?;
        node.ok_or_else(|| {
            Problem::new(Code::NotReady, "the Node object does not exist").at(nodes.path(name))
        })
    })
    .await
}

/// Waits until a kubelet that requests its serving certificate has one. Only logs and exec need it, so a timeout is a warning.
pub async fn serving_certificate(context: &Context) {
    let paths = &context.paths;
    let is_requested = kubelet_settings::read(paths).server_tls_bootstrap;
    let has_it = async || {
        let is_ready = !is_requested || paths.kubelet("pki").join(SERVING).exists();
        ready_if(is_ready, "its request is not approved yet")
    };
    let what = "the kubelet's serving certificate";
    if let Err(problem) = until(context, what, SERVING_TIMEOUT, has_it).await {
        context.warn(problem);
    }
}

pub async fn kubelet(context: &Context) -> Result<(), Problem> {
    until_started(context, "the kubelet to become healthy", &[], async || {
        kubelet_health(REQUEST_TIMEOUT).await
    })
    .await
}
