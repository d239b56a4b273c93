//! The gRPC service for agents.

pub(super) mod fetch;
mod session;

use super::Components;
use super::connection::{Caller, Peer};
use super::status::{Answer, answer, to_status};
use crate::transfers::BackupCall;
use fetch::Fetches;
use quorate_access::auth::{Requester, not_enrolled};
use quorate_access::sessions::Node;
use quorate_proto::v1::agent_server::Agent;
use quorate_proto::v1::snapshot_part::Part;
use quorate_proto::v1::{
    AgentMessage, BackupAnswer, BackupPart, Code, CoordinatorMessage, FetchArtifactRequest,
    FileChunk, Problem, ReceiveSnapshotRequest, ReceiveVolumeRequest, RenewRequest, RenewResponse,
    SendSnapshotResponse, SnapshotPart, backup_part,
};
use quorate_system::clock;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

/// A backup waits for each answer before it asks for more.
const QUEUED_ANSWERS: usize = 4;

pub struct AgentService {
    parts: Arc<Components>,
    fetches: Fetches,
    shutdown: CancellationToken,
}

impl AgentService {
    pub fn new(parts: Components, shutdown: CancellationToken) -> Self {
        AgentService {
            fetches: Fetches::new(Arc::clone(&parts.artifacts)),
            parts: Arc::new(parts),
            shutdown,
        }
    }

    /// Identifies the calling node by its certificate alone.
    fn node<T>(&self, request: &Request<T>) -> Result<Node, Status> {
        let (caller, _) = caller(request)?;
        let found = self.parts.auth.node(&caller.identity.id);
        let node = found.map_err(|error| to_status(error.into()))?;
        node.map(Node::from)
            .ok_or_else(|| to_status(not_enrolled()))
    }
}

/// The listener sets the caller, and the authorization layer rejects requests without one.
pub fn caller<T>(request: &Request<T>) -> Result<(Arc<Caller>, SocketAddr), Status> {
    let peer = request.extensions().get::<Peer>();
    let caller = peer.and_then(|peer| Some((peer.caller.clone()?, peer.address)));
    caller.ok_or_else(|| {
        let what = "the call has no client certificate";
        to_status(Problem::new(Code::UnauthenticatedCertificate, what))
    })
}

fn no_transfer(what: &str) -> Problem {
    Problem::new(Code::MissingTransfer, what)
}

#[tonic::async_trait]
impl Agent for AgentService {
    type SessionStream = BoxStream<CoordinatorMessage>;
    type FetchArtifactStream = fetch::Chunks;
    type ReceiveSnapshotStream = ReceiverStream<Result<FileChunk, Status>>;
    type ReceiveVolumeStream = Self::ReceiveSnapshotStream;
    type SendBackupStream = ReceiverStream<Result<BackupAnswer, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Answer<Self::SessionStream> {
        let node = self.node(&request)?;
        let (caller, address) = caller(&request)?;
        let (sender, mut outbox) = quorate_access::sessions::outbox();
        let serve = session::serve(
            Arc::clone(&self.parts),
            node,
            caller,
            address,
            request.into_inner(),
            sender,
            self.shutdown.child_token(),
        );
        tokio::spawn(serve);
        // Send the welcome in the same packet as the response headers.
        let first = outbox.recv().await;
        let messages = tokio_stream::iter(first).chain(ReceiverStream::new(outbox));
        let messages = messages.map(|message| Ok::<_, Status>(*message));
        Ok(Response::new(Box::pin(messages)))
    }

    async fn fetch_artifact(
        &self,
        request: Request<FetchArtifactRequest>,
    ) -> Answer<fetch::Chunks> {
        let node = self.node(&request)?;
        let wanted = request.into_inner();
        let chunks = self.fetches.start(&node.id, &wanted.digest, wanted.offset);
        answer(chunks.await)
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Answer<SendSnapshotResponse> {
        let node = self.node(&request)?;
        let mut parts = request.into_inner();
        let first = timeout(session::HELLO_TIMEOUT, parts.message()).await;
        let first = first.unwrap_or(Ok(None))?.and_then(|first| first.part);
        let to = match first {
            Some(Part::Transfer(id)) => self.parts.transfers.take(&id, &node.name),
            Some(Part::Data(_)) | None => None,
        };
        let to = to.ok_or_else(|| {
            let problem = no_transfer("no client is waiting for this snapshot");
            to_status(problem.because("the client that requested it has disconnected"))
        })?;
        while let Some(part) = parts.message().await? {
            let Some(Part::Data(data)) = part.part else {
                continue;
            };
            if to.send(Ok(FileChunk { data })).await.is_err() {
                let problem =
                    no_transfer("the client that requested the snapshot has disconnected");
                return Err(to_status(problem));
            }
        }
        Ok(Response::new(SendSnapshotResponse {}))
    }

    async fn send_backup(
        &self,
        request: Request<Streaming<BackupPart>>,
    ) -> Answer<Self::SendBackupStream> {
        let node = self.node(&request)?;
        let mut parts = request.into_inner();
        let first = timeout(session::HELLO_TIMEOUT, parts.message()).await;
        let first = first.unwrap_or(Ok(None))?.and_then(|first| first.part);
        let (answers, sent) = tokio::sync::mpsc::channel(QUEUED_ANSWERS);
        let mut taken = None;
        if let Some(backup_part::Part::Transfer(id)) = first {
            taken =
                (self.parts.transfers).hand_over(&id, &node.name, BackupCall { parts, answers });
        }
        let missing = || no_transfer("the coordinator no longer waits for this backup");
        answer(
            taken
                .map(|()| ReceiverStream::new(sent))
                .ok_or_else(missing),
        )
    }

    async fn receive_snapshot(
        &self,
        request: Request<ReceiveSnapshotRequest>,
    ) -> Answer<Self::ReceiveSnapshotStream> {
        let node = self.node(&request)?;
        let chunks = self
            .parts
            .transfers
            .accept(&request.get_ref().transfer, &node.name);
        let missing = || no_transfer("no client is sending this snapshot");
        answer(chunks.map(ReceiverStream::new).ok_or_else(missing))
    }

    async fn receive_volume(
        &self,
        request: Request<ReceiveVolumeRequest>,
    ) -> Answer<Self::ReceiveVolumeStream> {
        let node = self.node(&request)?;
        answer(
            super::volumes::receive(&self.parts, &node.name, request.get_ref())
                .map(ReceiverStream::new),
        )
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Answer<RenewResponse> {
        let node = self.node(&request)?;
        let (caller, address) = caller(&request)?;
        let requester = Requester {
            address: address.ip(),
            expires_unix: clock::to_unix(caller.expires),
            node_is_connected: self.parts.sessions.is_alive(&node.name),
        };
        let csr_pem = &request.get_ref().csr_pem;
        let renewed = self.parts.auth.renew(&node.id, csr_pem, requester);
        answer(renewed.await)
    }
}
