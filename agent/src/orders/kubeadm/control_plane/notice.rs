//! Keeps the clients of a load balancer that quorate does not manage away from an API server that is about to stop.
//!
//! After SIGTERM, an API server fails `/readyz` but serves on for its shutdown delay. The agent sends that signal itself, because the
//! kubelet would kill the process after the pod's grace period of 30 s. A second signal ends it at once.

use crate::containerd::containers;
use crate::context::Context;
use crate::host::flags;
use crate::kube::api::{self, Api};
use crate::kube::types::EndpointSlice;
use crate::kubeadm::crash_loop::API_SERVER;
use crate::kubeadm::wait::until;
use crate::net::http::{Call, Connection};
use crate::net::{forward, tls_probe};
use quorate_proto::kubeadm::SHUTDOWN_DELAY_SECONDS;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{Code, Problem};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

const SERVERS: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes";
/// A busy API server answers within this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Outlasts an election in etcd, during which no API server is ready.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// The part of the order's time that is kept for what follows the delay.
const MARGIN: Duration = Duration::from_secs(90);

/// The delay of the running API server, if a health check can notice it. Its manifest or the cluster file may have another.
pub async fn delay() -> Option<Duration> {
    let running = containers::ids(API_SERVER).await.ok()?;
    delay_in(
        &containers::arguments(running.first()?)
            .await
            .ok()?
            .join(" "),
    )
}

fn delay_in(command: &str) -> Option<Duration> {
    let delay: jiff::SignedDuration = flags::value(command, &["--shutdown-delay-duration"])?
        .parse()
        .ok()?;
    let seconds = u32::try_from(delay.as_secs()).ok()?;
    let (least, most) = SHUTDOWN_DELAY_SECONDS.into_inner();
    (seconds >= least).then(|| Duration::from_secs(seconds.min(most).into()))
}

/// Begins the delay and returns it. There is none if clients have no other API server, or if this one serves nobody.
pub async fn begin(context: &Context) -> Option<Duration> {
    let delay = delay().await?;
    ready_peer(context).await?;
    if !is_shutting_down(context).await.unwrap_or(false) {
        if context.has_external_balancer() {
            // Health checks take longer to admit a server than to drop it, so those that restarted earlier may still be out.
            let limit = (2 * delay).min(context.time_left().saturating_sub(delay + MARGIN));
            let replaced = until(
                context,
                "the load balancer to use another control plane",
                limit,
                async || match timeout(CALL_TIMEOUT, may_lead_elsewhere(context)).await {
                    Ok(Some(true)) => Ok(()),
                    Ok(_) | Err(_) => Err(Problem::new(
                        Code::NotReady,
                        "no connection through the endpoint has reached one",
                    )),
                },
            );
            if let Err(problem) = replaced.await {
                context.say(format!("{WARNING}{problem}"));
            }
        }
        containers::signal(&containers::ids(API_SERVER).await.ok()?, "SIGTERM").await;
    }
    context.say(format!(
        "kube-apiserver fails /readyz for {} s, so that load balancers stop using it",
        delay.as_secs()
    ));
    Some(delay)
}

/// An API server without a delay cannot warn anyone. Another one takes its new connections until it is ready again.
pub async fn forward_to_peer(context: &Context) {
    if context.has_external_balancer()
        && containers::is_running(API_SERVER).await.unwrap_or(false)
        && let Ok((_, port)) = api::local_endpoint(&context.paths)
        && let Some(peer) = ready_peer(context).await
    {
        context.say(match forward::begin(port, peer).await {
            Ok(()) => format!("passing new connections to {peer} while kube-apiserver restarts"),
            Err(problem) => format!(
                "{WARNING}requests may fail until the load balancer notices the restart: {problem}"
            ),
        });
    }
}

async fn ready_peer(context: &Context) -> Option<SocketAddr> {
    let paths = &context.paths;
    let (own, port) = api::local_endpoint(paths).ok()?;
    let found = until(context, "another API server", PEER_TIMEOUT, async || {
        let servers: EndpointSlice = Api::new(paths)?.get_or_empty(SERVERS).await?;
        let mut hosts = Vec::from_iter(
            servers
                .endpoints
                .iter()
                .flat_map(|server| server.addresses.clone()),
        );
        hosts.retain(|host| *host != own);
        for host in &hosts {
            let peer = Api::via_endpoint(paths, host, port)?;
            if peer.text("/readyz", CALL_TIMEOUT).await.is_some() {
                return Ok(host.parse().ok().map(|ip| SocketAddr::new(ip, port)));
            }
        }
        match hosts.is_empty() {
            true => Ok(None),
            false => Err(Problem::new(Code::NotReady, "none is ready")),
        }
    });
    found.await.ok()?
}

/// Whether an interrupted order has sent the signal.
async fn is_shutting_down(context: &Context) -> Result<bool, Problem> {
    let mut connection = Connection::open(&api::target(&context.paths)?, CALL_TIMEOUT).await?;
    let answer = connection
        .call(Call::get("/readyz/shutdown"), CALL_TIMEOUT)
        .await?;
    Ok(answer.status == 500)
}

/// Whether a connection through the endpoint reaches another API server. A machine that has the endpoint's address cannot find out.
async fn may_lead_elsewhere(context: &Context) -> Option<bool> {
    let endpoint = context.cluster().ok()?.endpoint.as_ref()?;
    let (host, port) = (endpoint.host.as_str(), u16::try_from(endpoint.port).ok()?);
    let stream = TcpStream::connect((host, port)).await.ok()?;
    let front = stream.peer_addr().ok()?;
    if stream.local_addr().ok()?.ip() == front.ip() {
        return Some(true);
    }
    let own = lookup_host(api::local_endpoint(&context.paths).ok()?)
        .await
        .ok()?
        .next()?;
    let own = tls_probe::probe(own, host, CALL_TIMEOUT).await.ok()?;
    Some(tls_probe::probe(front, host, CALL_TIMEOUT).await.ok()?.der != own.der)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_is_read_as_go_writes_it_and_is_bounded() {
        let seconds = |value: &str| {
            Some(
                delay_in(&format!(
                    "kube-apiserver --shutdown-delay-duration={value} --v=2"
                ))?
                .as_secs(),
            )
        };
        assert_eq!(["75s", "1m10s", "1h"].map(seconds), [75, 70, 120].map(Some));
        assert_eq!(["3s", "0", "-9s"].map(seconds), [None; 3]);
        assert_eq!(delay_in("kube-apiserver"), None);
    }
}
