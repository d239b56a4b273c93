//! Stops etcd between requests. An etcd that serves TLS drops all requests in flight when it is told to stop.
//!
//! ```text
//!   pause clients ─> all requests are answered ─> stop etcd ─> it sends GOAWAY with the last request that it accepted
//! ```
//!
//! Requests sent during the [pause](crate::net::traffic_pause) come after that one, so clients know that they had no effect and retry
//! elsewhere. A request that has only partly arrived is in none of etcd's metrics and is lost. That is rare with etcd's own client,
//! which writes headers and body together if it can.

use super::unit;
use crate::context::Context;
use crate::etcd::metrics::Metrics;
use crate::etcd::ports;
use crate::host::service;
use crate::net::traffic_pause::{Gate, ServiceMode};
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};

/// Paused clients wait this long too, and they time out after a few seconds. Even a busy member needs only a fraction of it.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two reads of the metrics. etcd may not have read a request yet, and it counts a response before sending it.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Stops etcd even if the pause fails, because a request that may be lost must not fail a removal.
pub async fn stop(context: &Context) -> Result<(), Problem> {
    let gate = match pause_clients().await {
        Ok(gate) => gate,
        Err(problem) => {
            context.say(format!("requests in flight may be lost: {problem}"));
            return service::stop(unit::name()).await;
        }
    };
    let stopping = async {
        context.say(match wait_until_idle(&Metrics::of(&context.paths)).await {
            Ok(after) => format!("all requests were answered after {} ms", after.as_millis()),
            Err(problem) => format!("requests in flight may be lost: {problem}"),
        });
        service::stop(unit::name()).await
    };
    let stopped = tokio::select! {
        stopped = stopping => stopped,
        never = gate.keep_holding() => match never {},
    };
    if let Err(problem) = gate.close().await {
        tracing::warn!(%problem, "cannot remove the traffic pause rules; they no longer block any client");
    }
    stopped
}

async fn pause_clients() -> Result<Gate, Problem> {
    let gate = Gate::open(ports().client, ServiceMode::Stops).await?;
    gate.hold().await?;
    Ok(gate)
}

/// Waits until no request is in flight and none has started since the previous poll. Returns how long that took.
async fn wait_until_idle(metrics: &Metrics) -> Result<Duration, Problem> {
    let since = Instant::now();
    let mut before = None;
    loop {
        // A busy member may miss one poll.
        let now = metrics.requests().await;
        let idle = now.as_ref().ok().filter(|it| it.handled >= it.started);
        if idle.is_some() && idle == before.as_ref() {
            return Ok(since.elapsed());
        }
        before = idle.copied();
        if since.elapsed() >= DRAIN_TIMEOUT {
            now?;
            let what = format!("etcd still has requests in flight after {DRAIN_TIMEOUT:?}");
            return Err(Problem::new(Code::EtcdBusy, what).because(
                "the disk is slow, or local clients connect through the loopback address",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
