//! The agent's connection to the coordinator: it dials, receives orders, sends results and reports, and reconnects.
//!
//! Orders are behind [`Handler`], so a simulator can run thousands of agents through this code. [`enroll`] and [`renewal`] obtain the
//! agent's certificate, and [`artifacts`] downloads files over a connection of its own.

pub mod artifacts;
pub mod backoff;
pub mod dial;
pub mod enroll;
pub mod failure;
mod handshake;
mod logs;
pub mod outbox;
pub mod renewal;
mod report_delta;
pub mod session;
mod supersede;

use crate::paths::Paths;
use crate::state::identity::merge_endpoints;
use backoff::{AttemptEnd, Backoff};
use dial::Dialer;
use failure::LinkFailure;
use outbox::Outbox;
use quorate_proto::v1::{
    Code, Delivery, Goodbye, Hello, Isolation, NodePortFilter, NodeReport, OrderResult, Pace,
    Problem, Welcome,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The agent as the link sees it. The link's task makes one call at a time, and no call may wait for an order to finish.
#[tonic::async_trait]
pub trait Handler: Send + Sync + 'static {
    fn hello(&self) -> Hello;
    /// Returns an error if the coordinator is stale, which ends the session.
    fn welcome(&self, welcome: &Welcome) -> Result<(), Problem>;
    fn deliver(&self, delivery: Delivery);
    fn acknowledge(&self, id: &str);
    /// Ends an order early, if it is unfinished and cancellable.
    fn cancel(&self, _id: &str) {}
    /// Results that the coordinator has not acknowledged.
    fn unacknowledged(&self) -> Vec<OrderResult>;
    /// `pace` is the coordinator's latest request in this session. `fresh` forbids cached observations, because an order has finished.
    async fn report(&self, sequence: u64, pace: Pace, fresh: bool) -> NodeReport;
    /// Receives whether a lost node's pods are withdrawn from all Services.
    fn withdraw_traffic(&self, _all_services: bool) {}
    /// Receives who may use the node ports.
    fn filter_node_ports(&self, _filter: &NodePortFilter) {}
    fn changed(&self, _state: &LinkState) {}
    /// The coordinator has acknowledged the heartbeat that was sent at `sent_ms` on the boot clock.
    fn heard(&self, _sent_ms: u64) {}
    /// Receives the coordinator's settings for stopping this node's pods when the node is isolated.
    fn isolation(&self, _settings: &Isolation) {}
}

#[derive(Clone, Debug)]
pub enum LinkState {
    Connected {
        endpoint: String,
        epoch: u64,
    },
    Disconnected {
        problem: Problem,
        again_in: Duration,
    },
}

pub struct Link<H: Handler> {
    pub dialer: Dialer,
    /// The coordinator's addresses as host:port, in order of preference. Never empty.
    pub endpoints: Vec<String>,
    pub handler: Arc<H>,
    pub outbox: Arc<Outbox>,
    /// Signals that the certificate was renewed. The link then ends the session and reconnects immediately.
    pub redial: watch::Receiver<()>,
    /// The host whose logs the coordinator can read. A simulated agent has none.
    pub logs: Option<Paths>,
}

/// Why a session ended.
pub(crate) enum SessionEnd {
    Stopped,
    Redial,
    /// The coordinator is shutting down, or a newer session has replaced this one.
    Goodbye(Goodbye),
    Failed(LinkFailure),
}

impl<H: Handler> Link<H> {
    /// Keeps a session open until `stop` is cancelled, then sends a goodbye.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut backoff = Backoff::default();
        let mut position = 0;
        loop {
            let mut welcomed = None;
            let (endpoint, end) = self.attempt(position, &stop, &mut welcomed).await;
            let lasted = welcomed
                .as_ref()
                .map(|(at, _): &(Instant, Welcome)| at.elapsed());
            if let Some((_, welcome)) = &welcomed {
                self.endpoints = merge_endpoints(&self.endpoints, &welcome.endpoints);
            }
            position = self
                .endpoints
                .iter()
                .position(|known| *known == endpoint)
                .unwrap_or(0);
            let mut ended = AttemptEnd {
                lasted,
                ..AttemptEnd::default()
            };
            let problem = match end {
                SessionEnd::Stopped => return,
                SessionEnd::Redial => continue,
                SessionEnd::Goodbye(goodbye) => {
                    ended.goodbye = true;
                    ended.retry_within =
                        Some(Duration::from_millis(goodbye.return_within_ms.into()));
                    goodbye_problem(&endpoint, &goodbye.reason)
                }
                SessionEnd::Failed(failure) => {
                    ended.retry_after = failure.retry_after;
                    ended.retry_within = failure.retry_within;
                    failure.problem
                }
            };
            position = position.wrapping_add(1);
            let again_in = backoff.next(ended, rand::random());
            tracing::warn!(%problem, ?again_in, "not connected to the coordinator");
            self.handler
                .changed(&LinkState::Disconnected { problem, again_in });
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(again_in) => {}
            }
        }
    }

    /// Prefers the endpoint at `position` and those after it. Returns the one that has answered, or else the preferred one.
    async fn attempt(
        &self,
        position: usize,
        stop: &CancellationToken,
        welcomed: &mut Option<(Instant, Welcome)>,
    ) -> (String, SessionEnd) {
        // This dial already uses the current certificate, so earlier renewals need no reconnect.
        let mut redial = self.redial.clone();
        redial.mark_unchanged();
        let mut endpoints = self.endpoints.clone();
        endpoints.rotate_left(position % self.endpoints.len());
        match stop
            .run_until_cancelled(self.dialer.any_channel(&endpoints))
            .await
        {
            Some(Ok((endpoint, channel))) => {
                let signals = session::Signals { stop, redial };
                let end = session::run(self, &endpoint, channel, signals, welcomed).await;
                (endpoint, end)
            }
            Some(Err(failure)) => (endpoints.swap_remove(0), SessionEnd::Failed(failure)),
            None => (endpoints.swap_remove(0), SessionEnd::Stopped),
        }
    }
}

fn goodbye_problem(endpoint: &str, reason: &str) -> Problem {
    Problem::new(
        Code::CoordinatorGoodbye,
        "the coordinator ended the session",
    )
    .at(endpoint)
    .because(reason)
}
