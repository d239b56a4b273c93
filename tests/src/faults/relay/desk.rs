//! One node's way to its coordinator.

use anyhow::{Result, ensure};
use quorate_agent::link::dial::Dialer;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::agent_message::Message as Ours;
use quorate_proto::v1::agent_server::Agent;
use quorate_proto::v1::coordinator_message::Message as Theirs;
use quorate_proto::v1::{
    AgentMessage, ArtifactChunk, CoordinatorMessage, Delivery, FetchArtifactRequest, OrderResult,
    RenewRequest, RenewResponse, SendSnapshotResponse, SnapshotPart,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

/// An order waits so long for one that comes after it, to go behind that.
const HELD: Duration = Duration::from_millis(700);
const QUEUE: usize = 16;
/// Of the orders, the first result of one in so many is lost: it is told again after two heartbeats.
const LOSE: usize = 6;

/// What all desks have seen.
#[derive(Default)]
pub struct Post(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    counts: Counts,
    /// Order -> what its agent said of it.
    results: BTreeMap<String, Vec<OrderResult>>,
    /// Made anew each time, as their secret is not kept.
    sealed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub orders: usize,
    pub swapped: usize,
    pub late: usize,
    pub lost: usize,
}

impl Post {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whatever was asked how often: one answer.
    pub fn judge(&self) -> Result<Counts> {
        let seen = self.seen();
        for (id, results) in &seen.results {
            let first = results.first();
            let other = results.iter().find(|it| Some(*it) != first);
            ensure!(
                other.is_none() || seen.sealed.contains(id),
                "order {id} was answered {first:?}, and then {other:?}"
            );
        }
        Ok(seen.counts)
    }

    /// Whether this result gets lost.
    fn loses(&self, result: &OrderResult) -> bool {
        let mut seen = self.seen();
        let nth = seen.results.len();
        let results = seen.results.entry(result.id.clone()).or_default();
        results.push(result.clone());
        let lost = results.len() == 1 && nth.is_multiple_of(LOSE);
        seen.counts.lost += usize::from(lost);
        lost
    }

    fn delivers(&self, delivery: &Delivery) {
        let Some(order) = &delivery.order else {
            return;
        };
        let mut seen = self.seen();
        seen.counts.orders += 1;
        if order
            .action
            .as_ref()
            .is_some_and(|it| it.result_is_sealed())
        {
            seen.sealed.insert(order.id.clone());
        }
    }
}

pub struct Desk {
    dialer: Dialer,
    upstream: String,
    post: Arc<Post>,
}

impl Desk {
    pub fn new(dialer: Dialer, upstream: String, post: Arc<Post>) -> Self {
        Desk {
            dialer,
            upstream,
            post,
        }
    }

    async fn client(&self) -> Result<AgentClient<Channel>, Status> {
        let channel = self.dialer.channel(&self.upstream).await;
        let channel =
            channel.map_err(|failure| Status::unavailable(failure.problem.to_string()))?;
        Ok(AgentClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }
}

#[tonic::async_trait]
impl Agent for Desk {
    type SessionStream = ReceiverStream<Result<CoordinatorMessage, Status>>;
    type FetchArtifactStream = Streaming<ArtifactChunk>;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut client = self.client().await?;
        let (up, from_agent) = mpsc::channel(QUEUE);
        tokio::spawn(upwards(request.into_inner(), up, Arc::clone(&self.post)));
        let session = client.session(ReceiverStream::new(from_agent)).await?;
        let (down, from_coordinator) = mpsc::channel(QUEUE);
        let downwards = Downwards {
            down,
            post: Arc::clone(&self.post),
            before: Vec::new(),
        };
        tokio::spawn(downwards.run(session.into_inner()));
        Ok(Response::new(ReceiverStream::new(from_coordinator)))
    }

    async fn fetch_artifact(
        &self,
        request: Request<FetchArtifactRequest>,
    ) -> Result<Response<Self::FetchArtifactStream>, Status> {
        let mut client = self.client().await?;
        client.fetch_artifact(request.into_inner()).await
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<SendSnapshotResponse>, Status> {
        let parts = request.into_inner().filter_map(Result::ok);
        self.client().await?.send_snapshot(parts).await
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        self.client().await?.renew(request.into_inner()).await
    }
}

async fn upwards(mut agent: Streaming<AgentMessage>, up: Sender<AgentMessage>, post: Arc<Post>) {
    while let Ok(Some(message)) = agent.message().await {
        let twice = match &message.message {
            Some(Ours::Done(done)) => {
                if done.result.as_ref().is_some_and(|it| post.loses(it)) {
                    continue;
                }
                true
            }
            Some(Ours::Accepted(_) | Ours::Progress(_)) => true,
            Some(
                Ours::Hello(_)
                | Ours::Report(_)
                | Ours::Heartbeat(_)
                | Ours::LogReply(_)
                | Ours::Features(_)
                | Ours::Goodbye(_),
            )
            | None => false,
        };
        if twice && up.send(message.clone()).await.is_err() {
            return;
        }
        if up.send(message).await.is_err() {
            return;
        }
    }
}

struct Downwards {
    down: Sender<Result<CoordinatorMessage, Status>>,
    post: Arc<Post>,
    /// All orders of this session so far.
    before: Vec<CoordinatorMessage>,
}

impl Downwards {
    /// To the end of either side.
    async fn run(mut self, mut coordinator: Streaming<CoordinatorMessage>) {
        let mut held: Option<CoordinatorMessage> = None;
        loop {
            let next = match &held {
                Some(_) => timeout(HELD, coordinator.message()).await.ok(),
                None => Some(coordinator.message().await),
            };
            let sent = match next {
                // Nothing came after it.
                None => self.deliver(held.take()).await,
                Some(Ok(Some(message))) => {
                    let order = matches!(message.message, Some(Theirs::Delivery(_)));
                    match (order, held.take()) {
                        (true, None) => {
                            held = Some(message);
                            Some(())
                        }
                        (true, Some(earlier)) => {
                            self.post.seen().counts.swapped += 1;
                            let later = self.deliver(Some(message)).await;
                            later.and(self.deliver(Some(earlier)).await)
                        }
                        (false, waits) => {
                            held = waits;
                            self.send(message).await
                        }
                    }
                }
                Some(Ok(None) | Err(_)) => None,
            };
            if sent.is_none() {
                return;
            }
        }
    }

    /// Twice now, once more after an order that came long before; none: the agent is gone.
    async fn deliver(&mut self, message: Option<CoordinatorMessage>) -> Option<()> {
        let Some(message) = message else {
            return Some(());
        };
        if let Some(Theirs::Delivery(delivery)) = &message.message {
            self.post.delivers(delivery);
        }
        self.send(message.clone()).await?;
        self.send(message.clone()).await?;
        if !self.before.is_empty() {
            let earlier = self.before[self.before.len() / 2].clone();
            self.post.seen().counts.late += 1;
            self.send(earlier).await?;
        }
        self.send(message.clone()).await?;
        self.before.push(message);
        Some(())
    }

    async fn send(&self, message: CoordinatorMessage) -> Option<()> {
        self.down.send(Ok(message)).await.ok()
    }
}
