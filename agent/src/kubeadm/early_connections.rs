//! Releases the connections to the API that pods have opened before kube-proxy had written its rules.
//!
//! The kernel decides on address translation with a connection's first packet. A pod network that starts beside kube-proxy, as Flannel does
//! after a join or a boot, therefore sends its retries to nowhere too, and fails after 30 s. Once the kernel has forgotten the connection,
//! the next retry is translated.

use super::layout::KUBELET_CONF;
use crate::host::tool::Tool;
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use crate::state::markers;
use k8s_openapi::api::core::v1::Service;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// How often to look whether the node has joined.
const INTERVAL: Duration = Duration::from_secs(5);
/// The pause between attempts, and the limit of each connection to the Service.
const RETRY: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough to pull kube-proxy's image. On some nodes, only pods ever reach a Service.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Acts once after the agent has started, and once after each join.
pub async fn run(paths: Paths) {
    let mut is_handled = false;
    loop {
        let has_joined = paths.kubernetes(KUBELET_CONF).exists()
            && markers::load(&paths).is_ok_and(|it| !it.cluster_id.is_empty());
        if has_joined
            && !is_handled
            && let Ok(service) = timeout(TIME_LIMIT, reachable_service(&paths)).await
        {
            release(service.ip()).await;
        }
        is_handled = has_joined;
        sleep(INTERVAL).await;
    }
}

/// Waits until a new connection to the `kubernetes` Service succeeds.
async fn reachable_service(paths: &Paths) -> SocketAddr {
    let service = loop {
        match service_address(paths).await {
            Some(service) => break service,
            None => sleep(2 * RETRY).await,
        }
    };
    while !matches!(timeout(RETRY, TcpStream::connect(service)).await, Ok(Ok(_))) {
        sleep(RETRY).await;
    }
    service
}

async fn service_address(paths: &Paths) -> Option<SocketAddr> {
    let services = Api::<Service>::namespaced(client::kubelet(paths).ok()?, "default");
    let spec = services.find("kubernetes").await.ok()??.spec?;
    let port = items(&spec.ports).first()?.port.try_into().ok()?;
    Some(SocketAddr::new(spec.cluster_ip?.parse().ok()?, port))
}

/// Deletes only the entries that are neither answered nor translated. `conntrack` runs in its own unit, because the daemon may not do that.
async fn release(service: IpAddr) {
    let service = service.to_string();
    let deleted = Tool::new("systemd-run")
        .args(["--quiet", "--no-ask-password", "--wait", "--collect"])
        .arg("--description=quorate releases early connections to the Kubernetes API")
        // conntrack exits with 1 if there is no such entry.
        .args([
            "--property=SuccessExitStatus=1",
            "--property=StandardOutput=null",
        ])
        .args([
            "--",
            "conntrack",
            "--delete",
            "--proto",
            "tcp",
            "--state",
            "SYN_SENT",
        ])
        .args(["--orig-dst", &service, "--reply-src", &service])
        .timeout(CALL_TIMEOUT)
        .ok();
    if let Err(problem) = deleted.await {
        tracing::debug!(%problem, "cannot release early connections");
    }
}
