//! Keeps the clients of a load balancer that quorate does not manage away from an API server that is about to stop.
//!
//! After SIGTERM, an API server fails `/readyz` but serves on for its shutdown delay. The agent sends that signal itself, because the
//! kubelet would kill the process after the pod's grace period of 30 s. A second signal ends it at once.

use crate::containerd::containers;
use crate::context::Context;
use crate::host::flags;
use crate::kubeadm::crash_loop::API_SERVER;
use crate::kubeadm::wait::{self, START_TIMEOUT, until};
use crate::kubernetes::calls::read_text;
use crate::kubernetes::prelude::*;
use crate::net::http::{Call, Connection};
use crate::net::{forward, tls_probe};
use crate::orders::membership::before_stop::others_have_quorum;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use quorate_proto::kubeadm::SHUTDOWN_DELAY_SECONDS;
use quorate_proto::problem::WARNING;
use quorate_proto::v1::{Code, Problem};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

/// A busy API server answers within this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Outlasts an election in etcd, during which no API server is ready.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Lets the delay pass until the API server has `closed`, and returns whether it did. It is skipped if clients have no other API server, or
/// if this one serves nobody. It fails if the cluster comes to need this node meanwhile, and the kubelet then keeps the API server running.
pub async fn give(
    context: &Context,
    delay: Duration,
    closed: impl Future,
) -> Result<bool, Problem> {
    let peers = &peers(context).await;
    if ready_peer(context, peers).await.is_none() {
        return Ok(false);
    }
    // Where the others have no quorum to begin with, the plan has announced the downtime.
    let keeps_quorum = !context.has_external_etcd() && others_have_quorum(context).await;
    let is_spare = move || async move {
        ready_peer(context, peers).await.is_some()
            && (!keeps_quorum || others_have_quorum(context).await)
    };
    if !is_shutting_down(context).await.unwrap_or(false) {
        if context.has_external_balancer() {
            while_spare(is_spare, wait_for_balancer(context, delay)).await?;
        }
        containers::signal(&containers::ids(API_SERVER).await?, "SIGTERM").await;
    }
    let stopping = containers::ids(API_SERVER).await?;
    context.say(format!(
        "kube-apiserver fails /readyz for {} s, so that load balancers stop using it",
        delay.as_secs()
    ));
    let passed = while_spare(is_spare, closed).await;
    if passed.is_err() {
        // Only a restart makes it ready again.
        containers::signal(&stopping, "SIGTERM").await;
    }
    passed.map(|()| true)
}

/// Fails unless the cluster can do without this node during the wait and after it.
async fn while_spare<F: Future<Output = bool>>(
    is_spare: impl Fn() -> F,
    wait: impl Future,
) -> Result<(), Problem> {
    let needed = async {
        // A busy etcd member may miss one call.
        while is_spare().await || is_spare().await {
            sleep(CALL_TIMEOUT).await;
        }
    };
    let has_ended = tokio::select! {
        _ = wait => true,
        () = needed => false,
    };
    if has_ended && (is_spare().await || is_spare().await) {
        return Ok(());
    }
    Err(Problem::new(
        Code::NotReady,
        "this control plane stays in service, because another one has failed",
    )
    .because("etcd would lose its quorum, or no other API server is ready")
    .next("quorate check"))
}

/// Health checks take longer to admit a server than to drop it, so those that restarted earlier may still be out.
async fn wait_for_balancer(context: &Context, delay: Duration) {
    let limit = (2 * delay).min(context.time_left().saturating_sub(delay + START_TIMEOUT));
    let what = "the load balancer to use another control plane";
    let replaced = until(context, what, limit, async || {
        let does = timeout(CALL_TIMEOUT, may_lead_elsewhere(context)).await == Ok(Some(true));
        wait::ready_if(does, "no connection through the endpoint has reached one")
    });
    if let Err(problem) = replaced.await {
        context.warn(problem);
    }
}

/// An API server without a delay cannot warn anyone. Another one takes its new connections until it is ready again.
pub async fn forward_to_peer(context: &Context) {
    if context.has_external_balancer()
        && containers::is_running(API_SERVER).await.unwrap_or(false)
        && let Some(peer) = ready_peer(context, &peers(context).await).await
    {
        context.say(match forward::begin(peer.port(), peer).await {
            Ok(()) => format!("passing new connections to {peer} while kube-apiserver restarts"),
            Err(problem) => format!(
                "{WARNING}requests may fail until the load balancer notices the restart: {problem}"
            ),
        });
    }
}

/// The other API servers, as this one knows them.
async fn peers(context: &Context) -> Vec<SocketAddr> {
    let listed = until(context, "the API servers", PEER_TIMEOUT, async || {
        let (own, port) = client::local_endpoint(&context.paths)?;
        let slices = Api::<EndpointSlice>::namespaced(client::admin(&context.paths)?, "default");
        let servers = slices.find("kubernetes").await?;
        let hosts = servers
            .iter()
            .flat_map(|slice| &slice.endpoints)
            .flat_map(|server| &server.addresses);
        let others = hosts.filter(|host| **host != own);
        Ok(Vec::from_iter(others.filter_map(|host| {
            Some(SocketAddr::new(host.parse().ok()?, port))
        })))
    });
    listed.await.unwrap_or_default()
}

async fn ready_peer(context: &Context, peers: &[SocketAddr]) -> Option<SocketAddr> {
    peers.first()?;
    let found = until(context, "another API server", PEER_TIMEOUT, async || {
        for peer in peers {
            let server = client::via_endpoint(&context.paths, &peer.ip().to_string(), peer.port())?;
            if let Ok(Ok(_)) = timeout(CALL_TIMEOUT, read_text(&server, "/readyz")).await {
                return Ok(*peer);
            }
        }
        Err(Problem::new(Code::NotReady, "none is ready"))
    });
    found.await.ok()
}

/// Whether an interrupted order has sent the signal.
async fn is_shutting_down(context: &Context) -> Result<bool, Problem> {
    let mut connection =
        Connection::open(&client::admin_target(&context.paths)?, CALL_TIMEOUT).await?;
    let answer = connection
        .call(Call::get("/readyz/shutdown"), CALL_TIMEOUT)
        .await?;
    Ok(answer.status == 500)
}

/// Whether a connection through the endpoint reaches another API server. A machine that has the endpoint's address cannot find out.
async fn may_lead_elsewhere(context: &Context) -> Option<bool> {
    let endpoint = context.cluster().ok()?.endpoint.as_ref()?;
    let host = endpoint.host.as_str();
    let port = u16::try_from(endpoint.port).ok()?;
    let stream = TcpStream::connect((host, port)).await.ok()?;
    let front = stream.peer_addr().ok()?;
    if stream.local_addr().ok()?.ip() == front.ip() {
        return Some(true);
    }
    let own = lookup_host(client::local_endpoint(&context.paths).ok()?)
        .await
        .ok()?
        .next()?;
    let own = tls_probe::probe(own, host, CALL_TIMEOUT).await.ok()?;
    Some(tls_probe::probe(front, host, CALL_TIMEOUT).await.ok()?.der != own.der)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_fails_during_a_wait_keeps_this_node_in_service() {
        for (fails_at, ends_at, may_stop) in [(99, 74, true), (8, 9, false), (73, 74, false)] {
            let start = tokio::time::Instant::now();
            let is_spare = || std::future::ready(start.elapsed().as_secs() < fails_at);
            let result = while_spare(is_spare, sleep(Duration::from_secs(74))).await;
            assert_eq!(
                (start.elapsed().as_secs(), result.is_ok()),
                (ends_at, may_stop)
            );
        }
    }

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
