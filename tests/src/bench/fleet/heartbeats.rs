//! A thousand heartbeats a second, from sessions that do nothing else: what they cost, and what they do to an order.

use super::report::{Report, Who};
use super::size::Scene;
use super::{SETTLED, figures, orders};
use crate::loadgen::Fleet;
use crate::loadgen::fleet::Node;
use crate::loadgen::world::Role;
use anyhow::{Context, Result, anyhow, ensure};
use quorate_agent::identity::AgentIdentity;
use quorate_agent::journal::now_ms;
use quorate_agent::link::dial::Dialer;
use quorate_pki::Hot;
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

/// One a second of each, as nodes say them where silence has to be noticed.
const SESSIONS: usize = 1_000;
const EVERY: Duration = Duration::from_secs(1);
/// Holds one heartbeat and one report of each other agent.
const TIME: Duration = Duration::from_secs(HEARTBEAT_SECONDS as u64);
const QUEUE: usize = 4;

/// Without them, with them, and without them again: the others' share is taken off, and it changes with the machine.
pub fn measure(report: &mut Report, scene: &Scene) -> Result<()> {
    let before = busy(&scene.fleet)?;
    let identities = enrol(&scene.fleet, "heart", SESSIONS)?;
    let mut hearts = scene.fleet.block_on(begin(identities))??;
    let beating = busy(&scene.fleet)?;
    orders::one_by_one(report, scene, &figures::ORDER_LOADED)?;
    let ended = hearts.try_join_next();
    ensure!(ended.is_none(), "a session has ended: {ended:?}");
    // They end with it.
    drop(hearts);
    sleep(SETTLED);
    let rest = before.midpoint(busy(&scene.fleet)?);
    let agents = scene.agents();
    report.one(&figures::REST, agents, Who::Quorate, rest * 100.0)?;
    let share = (beating - rest) * 100.0;
    report.one(&figures::HEARTBEATS, agents, Who::Quorate, share)
}

/// The coordinator's share of a core in the time to come.
pub fn busy(fleet: &Fleet) -> Result<f64> {
    let (begun, before) = (Instant::now(), fleet.coordinator.usage()?.cpu);
    sleep(TIME);
    let used = fleet.coordinator.usage()?.cpu.saturating_sub(before);
    Ok(used.as_secs_f64() / begun.elapsed().as_secs_f64())
}

async fn begin(identities: Vec<AgentIdentity>) -> Result<JoinSet<Result<()>>> {
    let mut hearts = JoinSet::new();
    for identity in identities {
        let mut heart = Heart::open(&identity).await?;
        hearts.spawn(async move {
            let mut beat = interval(EVERY);
            beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                beat.tick().await;
                heart.beat().await?;
            }
        });
    }
    Ok(hearts)
}

pub fn enrol(fleet: &Fleet, name: &str, count: usize) -> Result<Vec<AgentIdentity>> {
    let node = |number: usize| Node {
        name: format!("{name}{number}"),
        address: "10.3.0.1".to_owned(),
        role: Role::Worker,
    };
    Ok(fleet.enrol(&(0..count).map(node).collect::<Vec<_>>())?.0)
}

/// A session that has nothing but heartbeats, each of which is answered.
pub struct Heart {
    say: mpsc::Sender<AgentMessage>,
    heard: Streaming<CoordinatorMessage>,
    sequence: u64,
}

impl Heart {
    pub async fn open(identity: &AgentIdentity) -> Result<Self> {
        let endpoint = identity.endpoints.first().context("no endpoint")?;
        let dialer = Dialer::new(Arc::new(Hot::new(identity.material.clone())));
        let channel = dialer.channel(endpoint).await;
        let channel = channel.map_err(|failure| anyhow!("{}", failure.problem))?;
        let (say, said) = mpsc::channel(QUEUE);
        let hello = Hello {
            node_id: identity.node_id.clone(),
            node_name: identity.node_name.clone(),
            protocol: PROTOCOL,
            ..Hello::default()
        };
        say.send(message(Message::Hello(hello))).await?;
        let mut client = AgentClient::new(channel);
        let heard = client.session(ReceiverStream::new(said)).await?;
        let mut heard = heard.into_inner();
        heard.message().await?.context("no welcome")?;
        Ok(Heart {
            say,
            heard,
            sequence: 0,
        })
    }

    /// How long the answer took.
    pub async fn beat(&mut self) -> Result<Duration> {
        self.sequence += 1;
        let (begun, sequence, unix_ms) = (Instant::now(), self.sequence, now_ms());
        let beat = Message::Heartbeat(Heartbeat { sequence, unix_ms });
        self.say.send(message(beat)).await?;
        self.heard.message().await?.context("the session ended")?;
        Ok(begun.elapsed())
    }
}

fn message(what: Message) -> AgentMessage {
    AgentMessage {
        message: Some(what),
    }
}
