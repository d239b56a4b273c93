//! Runs one session with the coordinator, from the hello until either side ends it.

use super::failure::LinkFailure;
use super::handshake::{Established, ended, exchange_hello};
use super::report_delta::SentCertificates;
use super::{Handler, Link, LinkState, SessionEnd, logs, supersede};
use crate::host::boot_clock;
use crate::host::clock::now_ms;
use quorate_proto::limits::{HEARTBEAT_SECONDS, IDLE_REPORT_MS};
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::coordinator_message::Message as ToAgent;
use quorate_proto::v1::{
    AgentMessage, Code, CoordinatorMessage, Goodbye, Heartbeat, NodeReport, Pace, Problem, Pulse,
    Welcome,
};
use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc::{self, Sender};
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tonic::transport::Channel;

/// The time limit for the welcome. A coordinator that accepts ten thousand agents needs several seconds.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for sending a goodbye.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(2);
/// The most messages that wait between the outbox and the transport.
const READY_QUEUE: usize = 16;
/// An observation that hangs is abandoned. Otherwise the node would never report again.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Unacknowledged results are resent after this many heartbeats, because the coordinator may have failed to store them.
const RESEND_HEARTBEATS: u64 = 2;
/// The intervals that a coordinator may request.
const HEARTBEAT_RANGE: (u32, u32) = (1, 300);
const REPORT_RANGE_MS: (u32, u32) = (100, 300_000);
const HEARTBEAT_RANGE_MS: (u32, u32) = (500, 300_000);
/// Unacknowledged heartbeats to track. Even at one per second, a session without responses ends before this limit.
const MAX_PENDING_HEARTBEATS: usize = 64;
/// The most endpoints to watch. The current and the next one are enough, and each costs a DNS lookup.
const MAX_WATCHED: usize = 8;
/// The most nodes to probe for the coordinator at once. Each costs three calls.
const MAX_SUSPECTS: usize = 16;

type Observation = Pin<Box<dyn Future<Output = Option<NodeReport>> + Send>>;

/// The signals that end a session from the agent's side.
pub(super) struct Signals<'a> {
    pub stop: &'a CancellationToken,
    pub redial: watch::Receiver<()>,
}

struct Session<'a, H: Handler> {
    link: &'a Link<H>,
    sender: Sender<AgentMessage>,
    incoming: Streaming<CoordinatorMessage>,
    ready: VecDeque<FromAgent>,
    heartbeat: Interval,
    report: Interval,
    /// The heartbeat interval from the welcome.
    welcomed_ms: u32,
    pace: Pace,
    observing: Option<Observation>,
    /// Set if another observation must follow the current one. The value says whether it must be fresh.
    observe_again: Option<bool>,
    /// The current observation was started because something changed on this node.
    fresh: bool,
    heartbeats: u64,
    /// The sequence number and send time of each unacknowledged heartbeat.
    pending_heartbeats: VecDeque<(u64, u64)>,
    reports: u64,
    certificates: SentCertificates,
    /// With the endpoints of the latest pulse.
    welcome: &'a mut Welcome,
    /// When the leader of several coordinators counts as lost.
    pulse_due: Option<Instant>,
}

pub(super) async fn run<H: Handler>(
    link: &Link<H>,
    endpoint: &str,
    channel: Channel,
    mut signals: Signals<'_>,
    welcomed: &mut Option<(Instant, Welcome)>,
) -> SessionEnd {
    let opened = tokio::select! {
        () = signals.stop.cancelled() => return SessionEnd::Stopped,
        opened = timeout(WELCOME_TIMEOUT, exchange_hello(link, endpoint, channel)) => opened,
    };
    let Established {
        sender,
        incoming,
        welcome,
    } = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(failure)) => return SessionEnd::Failed(failure),
        Err(_) => return SessionEnd::Failed(welcome_timeout(endpoint).into()),
    };
    let before = link.handler.hello().highest_epoch;
    if let Err(problem) = link.handler.welcome(&welcome) {
        return SessionEnd::Failed(problem.at(endpoint).into());
    }
    if supersede::was_restored(before, welcome.epoch) {
        tokio::spawn(supersede::notify_others(
            link,
            endpoint,
            signals.stop.clone(),
        ));
    }
    link.handler.changed(&LinkState::Connected {
        endpoint: endpoint.to_owned(),
        epoch: welcome.epoch,
    });
    tracing::info!(
        endpoint,
        epoch = welcome.epoch,
        "connected to the coordinator"
    );
    let heartbeat = bounded(
        welcome.heartbeat_seconds,
        HEARTBEAT_SECONDS,
        HEARTBEAT_RANGE,
    );
    let (_, welcome) = welcomed.insert((Instant::now(), welcome));
    let mut session = Session {
        link,
        sender,
        incoming,
        ready: VecDeque::new(),
        heartbeat: ticker(Duration::from_secs(u64::from(heartbeat))),
        report: ticker(Duration::from_millis(u64::from(IDLE_REPORT_MS))),
        welcomed_ms: heartbeat.saturating_mul(1_000),
        pace: Pace {
            report_ms: IDLE_REPORT_MS,
            heartbeat_ms: heartbeat.saturating_mul(1_000),
            ..Pace::default()
        },
        observing: None,
        observe_again: None,
        fresh: false,
        heartbeats: 0,
        pending_heartbeats: VecDeque::new(),
        reports: 0,
        certificates: SentCertificates::default(),
        welcome,
        pulse_due: None,
    };
    link.outbox.open();
    session.resend_unacknowledged();
    let end = session.serve(endpoint, &mut signals).await;
    link.outbox.close();
    end
}

impl<H: Handler> Session<'_, H> {
    async fn serve(&mut self, endpoint: &str, signals: &mut Signals<'_>) -> SessionEnd {
        let (reason, end) = loop {
            // A full queue means that the network is slow, so produce no more messages.
            let room = self.free_capacity() > 0;
            tokio::select! {
                () = signals.stop.cancelled() => break ("the agent is stopping", SessionEnd::Stopped),
                () = redial_requested(&mut signals.redial) => break ("the certificate was renewed", SessionEnd::Redial),
                received = self.incoming.message() => match received {
                    Ok(Some(message)) => {
                        if let Some(end) = self.receive(message) {
                            return end;
                        }
                    }
                    // A broken connection can look like a clean close. Only a goodbye counts as clean.
                    Ok(None) => return SessionEnd::Failed(ended(endpoint).into()),
                    Err(status) => return SessionEnd::Failed(LinkFailure::from_status(endpoint, &status)),
                },
                permit = self.sender.clone().reserve_owned(), if !self.ready.is_empty() => {
                    let Ok(permit) = permit else {
                        return SessionEnd::Failed(ended(endpoint).into());
                    };
                    if let Some(message) = self.ready.pop_front() {
                        permit.send(AgentMessage::from(message));
                    }
                }
                () = sleep_until(self.pulse_due.unwrap_or_else(Instant::now)), if self.pulse_due.is_some() => {
                    return SessionEnd::Failed(ended(endpoint).because("the leader has fallen silent").into());
                }
                () = self.link.outbox.changed(), if room => self.take_from_outbox(),
                _ = self.heartbeat.tick(), if room => self.send_heartbeat(),
                _ = self.report.tick(), if room => self.observe(false),
                report = done(&mut self.observing) => self.observed(report.map(Box::new)),
            }
        };
        self.send_goodbye(reason).await;
        end
    }

    fn free_capacity(&self) -> usize {
        READY_QUEUE.saturating_sub(self.ready.len())
    }

    fn take_from_outbox(&mut self) {
        let (mut messages, report) = self.link.outbox.take(self.free_capacity());
        for message in &mut messages {
            if let FromAgent::Done(done) = message {
                done.report = self.reports + 1;
            }
        }
        self.ready.extend(messages);
        if report {
            self.observe(true);
            self.report.reset();
        }
    }

    fn observed(&mut self, report: Option<Box<NodeReport>>) {
        self.observing = None;
        self.fresh = false;
        if let Some(mut report) = report {
            self.certificates.omit_unchanged(&mut report);
            self.ready.push_back(FromAgent::Report(report));
        }
        if let Some(fresh) = self.observe_again.take() {
            self.observe(fresh);
        }
    }

    fn receive(&mut self, message: CoordinatorMessage) -> Option<SessionEnd> {
        match message.message {
            Some(ToAgent::Delivery(delivery)) => self.link.handler.deliver(*delivery),
            Some(ToAgent::Acknowledge(done)) => self.link.handler.acknowledge(&done.id),
            Some(ToAgent::Cancel(order)) => self.link.handler.cancel(&order.id),
            Some(ToAgent::Pace(pace)) => self.set_pace(pace),
            Some(ToAgent::LogQuery(query)) => {
                if let Some(paths) = &self.link.logs {
                    logs::respond(paths.clone(), self.link.outbox.clone(), query);
                }
            }
            Some(ToAgent::Pulse(pulse)) => self.pulse(pulse),
            Some(ToAgent::Heard(beat)) => self.ack_heartbeat(beat.sequence),
            Some(ToAgent::Goodbye(goodbye)) => return Some(SessionEnd::Goodbye(goodbye)),
            // Ignore a second welcome, and messages that only a newer version understands.
            Some(ToAgent::Welcome(_)) | None => {}
        }
        None
    }

    fn pulse(
        &mut self,
        Pulse {
            timeout_ms,
            endpoints,
        }: Pulse,
    ) {
        self.pulse_due =
            (timeout_ms > 0).then(|| Instant::now() + Duration::from_millis(timeout_ms.into()));
        if self.welcome.endpoints != endpoints {
            self.welcome.endpoints = endpoints;
            // The fence has admitted this epoch before.
            let _ = self.link.handler.welcome(self.welcome);
        }
    }

    fn set_pace(&mut self, mut pace: Pace) {
        pace.report_ms = bounded(pace.report_ms, IDLE_REPORT_MS, REPORT_RANGE_MS);
        pace.heartbeat_ms = bounded(pace.heartbeat_ms, self.welcomed_ms, HEARTBEAT_RANGE_MS);
        pace.watch.truncate(MAX_WATCHED);
        pace.suspects.truncate(MAX_SUSPECTS);
        self.link.handler.withdraw_traffic(pace.withdraw_traffic);
        self.report = ticker(Duration::from_millis(pace.report_ms.into()));
        if pace.heartbeat_ms != self.pace.heartbeat_ms {
            self.heartbeat = ticker(Duration::from_millis(pace.heartbeat_ms.into()));
        }
        if let Some(isolation) = pace.isolation.take() {
            self.link.handler.isolation(&isolation);
        }
        if let Some(filter) = &pace.node_ports {
            self.link.handler.filter_node_ports(filter);
        }
        self.pace = pace;
    }

    /// Acknowledges this heartbeat and all earlier ones, which were sent on the same stream.
    fn ack_heartbeat(&mut self, sequence: u64) {
        while let Some((sent, at_ms)) = self.pending_heartbeats.front().copied()
            && sent <= sequence
        {
            self.pending_heartbeats.pop_front();
            self.link.handler.heard(at_ms);
        }
    }

    fn send_heartbeat(&mut self) {
        self.heartbeats += 1;
        if self.pending_heartbeats.len() >= MAX_PENDING_HEARTBEATS {
            self.pending_heartbeats.pop_front();
        }
        // Take the time before sending, so that it is never later than the time of receipt.
        self.pending_heartbeats
            .push_back((self.heartbeats, boot_clock::now_ms()));
        self.ready.push_back(FromAgent::Heartbeat(Heartbeat {
            sequence: self.heartbeats,
            unix_ms: now_ms(),
        }));
        if self.heartbeats.is_multiple_of(RESEND_HEARTBEATS) {
            self.resend_unacknowledged();
        }
    }

    fn resend_unacknowledged(&self) {
        for result in self.link.handler.unacknowledged() {
            self.link.outbox.done(result.into());
        }
    }

    /// Runs one observation at a time. A `fresh` request replaces the current observation, which is out of date. It does not replace
    /// another fresh one, so that a series of finishing orders cannot keep the node from reporting.
    fn observe(&mut self, fresh: bool) {
        if fresh && !self.fresh {
            self.observing = None;
        }
        if self.observing.is_some() {
            self.observe_again = Some(fresh || self.observe_again == Some(true));
            return;
        }
        self.fresh = fresh;
        self.reports += 1;
        let handler = self.link.handler.clone();
        let sequence = self.reports;
        let pace = self.pace.clone();
        self.observing = Some(Box::pin(async move {
            timeout(OBSERVE_TIMEOUT, handler.report(sequence, pace, fresh))
                .await
                .ok()
        }));
    }

    async fn send_goodbye(&mut self, reason: &str) {
        let goodbye = AgentMessage::from(FromAgent::Goodbye(Goodbye {
            reason: reason.to_owned(),
            return_within_ms: 0,
        }));
        let leave = async {
            for message in std::mem::take(&mut self.ready) {
                self.sender.send(AgentMessage::from(message)).await.ok()?;
            }
            self.sender.send(goodbye).await.ok()?;
            // Close our half of the stream. When the coordinator closes its half, it has received everything.
            self.sender = mpsc::channel(1).0;
            while let Ok(Some(_)) = self.incoming.message().await {}
            Some(())
        };
        if timeout(GOODBYE_TIMEOUT, leave).await.is_err() {
            tracing::debug!("the coordinator did not close the session in time after the goodbye");
        }
    }
}

async fn done(observing: &mut Option<Observation>) -> Option<NodeReport> {
    match observing {
        Some(observation) => observation.await,
        None => std::future::pending().await,
    }
}

/// Waits for a reconnect request. Never returns if the sender was dropped.
async fn redial_requested(redial: &mut watch::Receiver<()>) {
    if redial.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn ticker(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Returns the default for 0, and clamps any other value to a range that is safe for both sides.
fn bounded(requested: u32, default: u32, (low, high): (u32, u32)) -> u32 {
    if requested == 0 {
        default
    } else {
        requested.clamp(low, high)
    }
}

fn welcome_timeout(endpoint: &str) -> Problem {
    Problem::new(
        Code::CoordinatorUnreachable,
        format!(
            "the coordinator did not accept the session within {} s",
            WELCOME_TIMEOUT.as_secs()
        ),
    )
    .at(endpoint)
    .because("the coordinator is overloaded or unresponsive")
    .next("on the coordinator's machine: journalctl -u quorate-coordinator")
}
