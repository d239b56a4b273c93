//! A thousand heartbeats per second from otherwise idle sessions: their CPU cost and their effect on order latency.

use super::report::{Report, Subject};
use super::size::Setup;
use super::{SETTLED, figures, orders};
use crate::loadgen::Fleet;
use crate::loadgen::cluster_state::Role;
use crate::loadgen::fleet::Node;
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::host::clock::now_ms;
use quorate_agent::link::dial::Dialer;
use quorate_agent::state::identity::AgentIdentity;
use quorate_pki::Reloadable;
use quorate_proto::limits::{HEARTBEAT_SECONDS, PROTOCOL};
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::agent_message::Message;
use quorate_proto::v1::{AgentMessage, CoordinatorMessage, Heartbeat, Hello};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Each sends one heartbeat per second, as nodes do when dead-node detection is on.
const SESSIONS: usize = 1_000;
const EVERY: Duration = Duration::from_secs(1);
/// Covers one heartbeat and one report of every other agent.
const TIME: Duration = Duration::from_secs(HEARTBEAT_SECONDS as u64);
const QUEUE: usize = 4;

/// Measures before, during and after the heartbeats. The baseline is subtracted, and it drifts with the machine's load.
pub fn measure(report: &mut Report, setup: &Setup) -> Result<()> {
    let before = busy(&setup.fleet)?;
    let identities = enroll(&setup.fleet, "heart", SESSIONS)?;
    let mut sessions = setup.fleet.block_on(begin(identities))??;
    let beating = busy(&setup.fleet)?;
    orders::one_by_one(report, setup, &figures::ORDER_LOADED)?;
    let ended = sessions.try_join_next();
    ensure!(ended.is_none(), "a session has ended: {ended:?}");
    // Dropping the set ends the sessions.
    drop(sessions);
    sleep(SETTLED);
    let rest = before.midpoint(busy(&setup.fleet)?);
    let agents = setup.agents();
    report.one(&figures::REST, agents, Subject::Quorate, rest * 100.0)?;
    let share = (beating - rest) * 100.0;
    report.one(&figures::HEARTBEATS, agents, Subject::Quorate, share)
}

/// Measures the fraction of a core that the coordinator uses over the next `TIME`.
pub fn busy(fleet: &Fleet) -> Result<f64> {
    let (begun, before) = (Instant::now(), fleet.coordinator.usage()?.cpu);
    sleep(TIME);
    let used = fleet.coordinator.usage()?.cpu.saturating_sub(before);
    Ok(used.as_secs_f64() / begun.elapsed().as_secs_f64())
}

async fn begin(identities: Vec<AgentIdentity>) -> Result<JoinSet<Result<()>>> {
    let mut sessions = JoinSet::new();
    for identity in identities {
        let mut session = HeartbeatSession::open(&identity).await?;
        sessions.spawn(async move {
            let mut beat = interval(EVERY);
            beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                beat.tick().await;
                session.beat().await?;
            }
        });
    }
    Ok(sessions)
}

pub fn enroll(fleet: &Fleet, name: &str, count: usize) -> Result<Vec<AgentIdentity>> {
    let node = |number: usize| Node {
        name: format!("{name}{number}"),
        address: "10.3.0.1".to_owned(),
        role: Role::Worker,
    };
    Ok(fleet.enroll(&(0..count).map(node).collect::<Vec<_>>())?.0)
}

/// A session that sends only heartbeats, each of which is echoed.
pub struct HeartbeatSession {
    sender: mpsc::Sender<AgentMessage>,
    incoming: Streaming<CoordinatorMessage>,
    sequence: u64,
}

impl HeartbeatSession {
    pub async fn open(identity: &AgentIdentity) -> Result<Self> {
        let endpoint = identity.endpoints.first().context("no endpoint")?;
        let dialer = Dialer::new(Arc::new(Reloadable::new(identity.material.clone())));
        let channel = dialer.channel(endpoint).await;
        let channel = channel.map_err(|failure| anyhow!("{}", failure.problem))?;
        let (sender, outgoing) = mpsc::channel(QUEUE);
        let hello = Hello {
            node_id: identity.node_id.clone(),
            node_name: identity.node_name.clone(),
            protocol: PROTOCOL,
            ..Hello::default()
        };
        sender.send(message(Message::Hello(hello))).await?;
        let mut client = AgentClient::new(channel);
        let incoming = client.session(ReceiverStream::new(outgoing)).await?;
        let mut incoming = incoming.into_inner();
        incoming.message().await?.context("no welcome")?;
        Ok(HeartbeatSession {
            sender,
            incoming,
            sequence: 0,
        })
    }

    /// Returns the round-trip time.
    pub async fn beat(&mut self) -> Result<Duration> {
        self.sequence += 1;
        let (begun, sequence, unix_ms) = (Instant::now(), self.sequence, now_ms());
        let beat = Message::Heartbeat(Heartbeat { sequence, unix_ms });
        self.sender.send(message(beat)).await?;
        self.incoming
            .message()
            .await?
            .context("the session ended")?;
        Ok(begun.elapsed())
    }
}

fn message(what: Message) -> AgentMessage {
    AgentMessage {
        message: Some(what),
    }
}
