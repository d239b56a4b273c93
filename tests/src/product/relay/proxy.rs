//! Proxies one node's session with the coordinator.

use crate::locked;
use anyhow::{Result, ensure};
use hyper_util::rt::TokioIo;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::agent_server::Agent;
use quorate_proto::v1::coordinator_message::Message as FromCoordinator;
use quorate_proto::v1::{
    AgentMessage, ArtifactChunk, CoordinatorMessage, Delivery, FetchArtifactRequest, OrderResult,
    ReceiveSnapshotRequest, RenewRequest, RenewResponse, SendSnapshotResponse, SnapshotPart,
};
use rustls::ClientConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an order is held back so that a later one can overtake it.
const HELD: Duration = Duration::from_millis(700);
const QUEUE: usize = 16;
/// For one in this many orders, the first result is dropped. The agent resends it after two heartbeats.
const LOSE: usize = 6;

/// What all proxies have seen.
#[derive(Default)]
pub struct Recorder(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    counts: Counts,
    /// Order ID -> the results that its agent sent.
    results: BTreeMap<String, Vec<OrderResult>>,
    /// Orders whose results may differ, because their secret is not stored and is created again.
    sealed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub orders: usize,
    pub swapped: usize,
    pub late: usize,
    pub lost: usize,
}

impl Recorder {
    /// Checks that every order had the same result at each delivery.
    pub fn verify(&self) -> Result<Counts> {
        let seen = locked(&self.0);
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

    /// Records the result, and returns whether to drop it.
    fn loses(&self, result: &OrderResult) -> bool {
        let mut seen = locked(&self.0);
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
        let mut seen = locked(&self.0);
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

pub struct Proxy {
    pub tls: Arc<ClientConfig>,
    pub upstream: SocketAddr,
    pub recorder: Arc<Recorder>,
}

impl Proxy {
    async fn client(&self) -> Result<AgentClient<Channel>, Status> {
        let upstream = self.upstream;
        let tls = TlsConnector::from(Arc::clone(&self.tls));
        let connector = tower::service_fn(move |_: http::Uri| {
            let tls = tls.clone();
            async move {
                let tcp = TcpStream::connect(upstream).await?;
                tcp.set_nodelay(true)?;
                let stream = tls.connect(upstream.ip().into(), tcp).await?;
                std::io::Result::Ok(TokioIo::new(stream))
            }
        });
        let endpoint = Endpoint::from_static("http://quorate").connect_timeout(CONNECT_TIMEOUT);
        let channel = endpoint.connect_with_connector(connector).await;
        let channel = channel.map_err(|error| Status::unavailable(format!("{error:?}")))?;
        Ok(AgentClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }
}

#[tonic::async_trait]
impl Agent for Proxy {
    type SessionStream = ReceiverStream<Result<CoordinatorMessage, Status>>;
    type FetchArtifactStream = Streaming<ArtifactChunk>;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut client = self.client().await?;
        let (up, from_agent) = mpsc::channel(QUEUE);
        tokio::spawn(forward_upstream(
            request.into_inner(),
            up,
            Arc::clone(&self.recorder),
        ));
        let session = client.session(ReceiverStream::new(from_agent)).await?;
        let (down, from_coordinator) = mpsc::channel(QUEUE);
        let downstream = Downstream {
            down,
            recorder: Arc::clone(&self.recorder),
            before: Vec::new(),
        };
        tokio::spawn(downstream.run(session.into_inner()));
        Ok(Response::new(ReceiverStream::new(from_coordinator)))
    }

    async fn fetch_artifact(
        &self,
        request: Request<FetchArtifactRequest>,
    ) -> Result<Response<Self::FetchArtifactStream>, Status> {
        let mut client = self.client().await?;
        client.fetch_artifact(request.into_inner()).await
    }

    type ReceiveSnapshotStream = Streaming<quorate_proto::v1::FileChunk>;

    async fn receive_snapshot(
        &self,
        request: Request<ReceiveSnapshotRequest>,
    ) -> Result<Response<Self::ReceiveSnapshotStream>, Status> {
        self.client()
            .await?
            .receive_snapshot(request.into_inner())
            .await
    }

    type ReceiveVolumeStream = Streaming<quorate_proto::v1::FileChunk>;

    async fn receive_volume(
        &self,
        request: Request<quorate_proto::v1::ReceiveVolumeRequest>,
    ) -> Result<Response<Self::ReceiveVolumeStream>, Status> {
        let mut client = self.client().await?;
        client.receive_volume(request.into_inner()).await
    }

    type SendBackupStream = Streaming<quorate_proto::v1::BackupAnswer>;

    async fn send_backup(
        &self,
        request: Request<Streaming<quorate_proto::v1::BackupPart>>,
    ) -> Result<Response<Self::SendBackupStream>, Status> {
        let parts = request.into_inner().filter_map(Result::ok);
        self.client().await?.send_backup(parts).await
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

async fn forward_upstream(
    mut agent: Streaming<AgentMessage>,
    up: Sender<AgentMessage>,
    recorder: Arc<Recorder>,
) {
    while let Ok(Some(message)) = agent.message().await {
        let twice = match &message.message {
            Some(FromAgent::Done(done)) => {
                if done.result.as_ref().is_some_and(|it| recorder.loses(it)) {
                    continue;
                }
                true
            }
            Some(FromAgent::Accepted(_) | FromAgent::Progress(_)) => true,
            Some(
                FromAgent::Hello(_)
                | FromAgent::Report(_)
                | FromAgent::Heartbeat(_)
                | FromAgent::LogReply(_)
                | FromAgent::Goodbye(_),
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

struct Downstream {
    down: Sender<Result<CoordinatorMessage, Status>>,
    recorder: Arc<Recorder>,
    /// All orders of this session so far.
    before: Vec<CoordinatorMessage>,
}

impl Downstream {
    /// Runs until either side closes.
    async fn run(mut self, mut coordinator: Streaming<CoordinatorMessage>) {
        let mut held: Option<CoordinatorMessage> = None;
        loop {
            let next = match &held {
                Some(_) => timeout(HELD, coordinator.message()).await.ok(),
                None => Some(coordinator.message().await),
            };
            let sent = match next {
                // No later order arrived.
                None => self.deliver(held.take()).await,
                Some(Ok(Some(message))) => {
                    let order = matches!(message.message, Some(FromCoordinator::Delivery(_)));
                    match (order, held.take()) {
                        (true, None) => {
                            held = Some(message);
                            Some(())
                        }
                        (true, Some(earlier)) => {
                            locked(&self.recorder.0).counts.swapped += 1;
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

    /// Sends the order twice, replays an old one, and sends the order again. None if the agent is gone.
    async fn deliver(&mut self, message: Option<CoordinatorMessage>) -> Option<()> {
        let Some(message) = message else {
            return Some(());
        };
        if let Some(FromCoordinator::Delivery(delivery)) = &message.message {
            self.recorder.delivers(delivery);
        }
        self.send(message.clone()).await?;
        self.send(message.clone()).await?;
        if !self.before.is_empty() {
            let earlier = self.before[self.before.len() / 2].clone();
            locked(&self.recorder.0).counts.late += 1;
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
