//! Serves one agent's session. If the stream ends without a goodbye, the agent counts as lost.

use crate::server::connection::Caller;
use crate::server::{Components, MAX_AGE};
use quorate_access::sessions::{Node, OutboxSender, SUPERSEDED, Session, goodbye};
use quorate_proto::limits::{HEARTBEAT_SECONDS, LOST_AFTER_SECONDS};
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::coordinator_message::Message as ToAgent;
use quorate_proto::v1::{AgentMessage, Code, CoordinatorMessage, Hello, Problem, Welcome};
use quorate_system::clock;
use quorate_system::instruments::INSTRUMENTS;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

/// An agent sends its hello immediately.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
const LOST_AFTER: Duration = Duration::from_secs(LOST_AFTER_SECONDS);
const CAS_CHANGED: &str = "the coordinator's CAs have changed; reconnect";

/// This task lives as long as the agent is connected, so short-lived futures are boxed to keep it small.
pub async fn serve(
    parts: Arc<Components>,
    node: Node,
    caller: Arc<Caller>,
    address: SocketAddr,
    mut incoming: Streaming<AgentMessage>,
    outbox: OutboxSender,
    shutdown: CancellationToken,
) {
    let next_stage = parts.auth.next_stage();
    let begun = begin(&parts, node, caller, address, &mut incoming, outbox);
    let Some(session) = Box::pin(begun).await else {
        return;
    };
    let clean = listen(&parts, &session, &mut incoming, &shutdown, &next_stage).await;
    Box::pin(parts.sessions.close(&session, clean)).await;
    tracing::info!(node = session.node.name, clean, "session ended");
}

/// Returns `None` if the session was rejected.
async fn begin(
    parts: &Components,
    node: Node,
    caller: Arc<Caller>,
    address: SocketAddr,
    incoming: &mut Streaming<AgentMessage>,
    outbox: OutboxSender,
) -> Option<Session> {
    let hello = match timeout(HELLO_TIMEOUT, incoming.message()).await {
        Ok(received) => expect_hello(&node, received),
        Err(_) => Err(Problem::new(Code::UnavailableAgent, "no hello within 10 s")),
    };
    let hello = match hello {
        Ok(hello) => hello,
        Err(problem) => {
            tracing::warn!(node = node.name, %address, %problem, "refused a session");
            let _ = outbox.try_send(Box::new(goodbye(&problem.what)));
            return None;
        }
    };
    let epoch = hello.highest_epoch;
    let proof = &hello.epoch_proof;
    let follows_newer = parts.epoch.heard(&node.name, epoch, proof).await;
    if follows_newer || hello.epoch_only || parts.epoch.newer().is_some() {
        let _ = outbox.try_send(Box::new(goodbye(SUPERSEDED)));
        return None;
    }
    if !parts.auth.accepts_issuer(&caller.issuer) {
        let _ = outbox.try_send(Box::new(goodbye(CAS_CHANGED)));
        return None;
    }
    let renew = parts
        .auth
        .saw_certificate(&node.id, &caller.issuer, &caller.serial)
        .await;
    let renew = renew.unwrap_or_else(|problem| {
        tracing::warn!(node = node.name, %problem, "cannot record the agent's certificate");
        false
    });
    // Queue the welcome before the engine can send anything.
    for message in [welcome(parts, renew)]
        .into_iter()
        .chain(parts.coordinators.first_pulse())
    {
        let _ = outbox.try_send(Box::new(message));
    }
    parts.sessions.open(node, hello, address, outbox).await
}

fn expect_hello(
    node: &Node,
    received: Result<Option<AgentMessage>, Status>,
) -> Result<Hello, Problem> {
    let message =
        received.map_err(|status| Problem::new(Code::UnavailableAgent, status.to_string()))?;
    let Some(FromAgent::Hello(hello)) = message.and_then(|message| message.message) else {
        let what = "the first message is not a hello";
        return Err(Problem::new(Code::InvalidHello, what));
    };
    if hello.node_id != node.id {
        let what = "the node ID in the hello does not match the certificate";
        let claimed: String = hello.node_id.chars().take(64).collect();
        return Err(Problem::new(Code::DeniedNode, what).because(claimed));
    }
    Ok(hello)
}

fn welcome(parts: &Components, renew: bool) -> CoordinatorMessage {
    let welcome = Welcome {
        epoch: parts.epoch.current(),
        epoch_proof: parts.epoch.proof(),
        unix_ms: clock::unix_ms(),
        heartbeat_seconds: HEARTBEAT_SECONDS,
        endpoints: parts.coordinators.endpoints(),
        renew,
    };
    CoordinatorMessage::from(ToAgent::Welcome(welcome))
}

/// A session ends well before its connection does, with jitter, so that agents that connected together do not reconnect together every
/// hour. `random` is between 0 and 1.
fn lifetime(random: f64) -> Duration {
    MAX_AGE.mul_f64(0.7 + 0.25 * random.clamp(0.0, 1.0))
}

/// Returns whether the session ended cleanly.
async fn listen(
    parts: &Components,
    session: &Session,
    incoming: &mut Streaming<AgentMessage>,
    shutdown: &CancellationToken,
    next_stage: &CancellationToken,
) -> bool {
    let old = sleep(lifetime(rand::random()));
    // Create these once, not per message: timers and tokens take locks that all sessions share.
    let ended = session.ended.cancelled();
    let shutdown = shutdown.cancelled();
    let silence = sleep(LOST_AFTER);
    let next_stage = next_stage.cancelled();
    tokio::pin!(old, ended, shutdown, silence, next_stage);
    loop {
        silence
            .as_mut()
            .reset(tokio::time::Instant::now() + LOST_AFTER);
        let received = tokio::select! {
            biased;
            () = &mut old => {
                let goodbye = goodbye("the session has reached its maximum age; reconnect");
                let _ = parts.sessions.send(&session.node.name, goodbye);
                return true;
            }
            () = &mut ended => return false,
            () = &mut next_stage => {
                let _ = parts.sessions.send(&session.node.name, parts.sessions.goodbye_to_all(CAS_CHANGED));
                return true;
            }
            () = &mut shutdown => return false,
            received = incoming.message() => received,
            () = &mut silence => {
                tracing::warn!(node = session.node.name, "the agent's heartbeat timed out");
                return false;
            }
        };
        let message = match received {
            Ok(Some(message)) => message.message,
            Ok(None) => return false,
            Err(status) => {
                tracing::info!(node = session.node.name, %status, "session failed");
                return false;
            }
        };
        // A newer agent may send unknown message types.
        let Some(message) = message else { continue };
        parts.sessions.heard(session);
        if let FromAgent::Goodbye(_) = message {
            return true;
        }
        Box::pin(receive(parts, session, message)).await;
    }
}

async fn receive(parts: &Components, session: &Session, message: FromAgent) {
    match message {
        FromAgent::Report(report) => parts.sessions.report(session, *report),
        FromAgent::Heartbeat(beat) => {
            if !parts.sessions.heartbeat(session, beat.unix_ms) {
                return;
            }
            // The heartbeat is already recorded. If the queue is full, the next one is acknowledged instead.
            let heard = CoordinatorMessage::from(ToAgent::Heard(beat));
            let _ = parts.sessions.send(&session.node.name, heard);
        }
        FromAgent::Accepted(accepted) => INSTRUMENTS.order_accepted(&accepted.id),
        FromAgent::Progress(progress) => parts.sessions.progress(session, progress),
        FromAgent::Done(done) => parts.sessions.done(session, done).await,
        FromAgent::LogReply(reply) => parts.sessions.log_reply(session, *reply),
        FromAgent::Hello(_) => tracing::warn!(node = session.node.name, "ignored a second hello"),
        FromAgent::Goodbye(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_lifetimes_are_spread_and_shorter_than_connections() {
        let ends = [0.0, 0.5, 1.0].map(lifetime);
        assert!(ends.is_sorted() && ends[2] < MAX_AGE);
        assert!(ends[2] - ends[0] > Duration::from_secs(10 * 60));
    }
}
