//! A fake coordinator that runs in the test's process and uses real mTLS with generated certificates.

mod tls;

use crate::state::identity::AgentIdentity;
use crate::testing::fixtures::{DAY, ca, strings};
use quorate_pki::{Ca, Identity, KeyRequest, Leaf, Name, Role, Usage};
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::agent_server::{Agent, AgentServer};
use quorate_proto::v1::coordinator_message::Message as ToAgent;
use quorate_proto::v1::enrollment_server::{Enrollment, EnrollmentServer};
use quorate_proto::v1::snapshot_part::Part;
use quorate_proto::v1::{
    Acknowledge, AgentMessage, ArtifactChunk, CoordinatorMessage, Delivery, EnrollRequest,
    EnrollResponse, FetchArtifactRequest, FileChunk, Goodbye, Hello, Order, OrderDone,
    ReceiveSnapshotRequest, ReceiveVolumeRequest, RenewRequest, RenewResponse,
    SendSnapshotResponse, SnapshotPart, Welcome,
};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tls::accept;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

/// Longer than any step takes on a busy machine. A test that reaches this timeout has failed.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The only upload that it accepts.
pub const TRANSFER: &str = "expected";

fn leaf(usage: Usage, role: Role, id: &str, validity: Duration) -> Leaf {
    Leaf {
        names: match usage {
            Usage::Client => Vec::new(),
            Usage::Server | Usage::Both => vec![Name::parse("127.0.0.1").expect("name")],
        },
        uri: Some(Identity::new(role, id).expect("identity").to_uri()),
        ..Leaf::new(id, usage, validity)
    }
}

pub fn sign(ca: &Ca, csr_pem: &str, id: &str, validity: Duration) -> RenewResponse {
    let leaf = leaf(Usage::Client, Role::Agent, id, validity);
    let issued = ca
        .sign_request(csr_pem, &leaf, SystemTime::now())
        .expect("issued");
    RenewResponse {
        certificate_pem: issued.cert_pem,
        ca_bundle_pem: ca.cert_pem().to_owned(),
    }
}

pub fn agent_identity(ca: &Ca, id: &str, endpoints: &[&str]) -> AgentIdentity {
    identity_for(ca, id, endpoints, DAY)
}

pub fn identity_for(ca: &Ca, id: &str, endpoints: &[&str], validity: Duration) -> AgentIdentity {
    let request = KeyRequest::generate().expect("key");
    let granted = sign(ca, &request.csr_pem, id, validity);
    AgentIdentity::assemble(
        id.to_owned(),
        id.to_owned(),
        strings(endpoints),
        request.key_pem,
        granted,
    )
    .expect("identity")
}

pub async fn soon<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TEST_TIMEOUT, work).await {
        Ok(value) => value,
        Err(_) => panic!("timed out waiting for {what}"),
    }
}

/// Produces the chunks of an artifact download.
pub type Fetch = Arc<dyn Fn(FetchArtifactRequest) -> Vec<Result<Vec<u8>, Status>> + Send + Sync>;

pub struct Coordinator {
    pub endpoint: String,
    pub ca: Arc<Ca>,
    pub received: Arc<Mutex<Received>>,
    sessions: mpsc::Receiver<Session>,
    server: JoinHandle<()>,
}

#[derive(Default)]
pub struct Received {
    pub renewals: usize,
    pub uploaded: Vec<Vec<u8>>,
    /// The token's secret and the certificate request of each.
    pub enrollments: Vec<(String, String)>,
}

/// One agent's session as the coordinator sees it.
pub struct Session {
    pub hello: Hello,
    from_agent: Streaming<AgentMessage>,
    to_agent: mpsc::Sender<Result<CoordinatorMessage, Status>>,
}

#[derive(Default)]
pub struct Answers {
    pub fetch: Option<Fetch>,
    pub enroll: Option<Status>,
    /// Serve enrollment, which needs no client certificate, instead of sessions.
    pub enrollment: bool,
    /// How many enrollment responses to drop after the request was received.
    pub lost: usize,
    /// Reject sessions with these statuses, one per attempt.
    pub busy: Vec<Status>,
}

impl Coordinator {
    pub async fn start(answers: Answers) -> Self {
        Coordinator::with_ca(Arc::new(ca()), answers).await
    }

    pub async fn with_ca(ca: Arc<Ca>, answers: Answers) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let endpoint = listener.local_addr().expect("address").to_string();
        let issued = ca
            .issue(
                &leaf(Usage::Server, Role::Coordinator, "c1", DAY),
                SystemTime::now(),
            )
            .expect("server certificate");
        let material = issued.trusting(ca.cert_pem());
        let config = if answers.enrollment {
            quorate_pki::enroll_server_config(&material)
        } else {
            quorate_pki::mutual_server_config(&material, None)
        };
        let (sender, sessions) = mpsc::channel(16);
        let received = Arc::default();
        let service = Arc::new(Service {
            ca: ca.clone(),
            answers: Mutex::new(answers),
            sessions: sender,
            received: Arc::clone(&received),
        });
        let incoming = accept(listener, config.expect("configuration"));
        let server = tokio::spawn(async move {
            let _ = Server::builder()
                .add_service(AgentServer::from_arc(service.clone()))
                .add_service(EnrollmentServer::from_arc(service))
                .serve_with_incoming(incoming)
                .await;
        });
        Coordinator {
            endpoint,
            ca,
            received,
            sessions,
            server,
        }
    }

    /// A new identity of the node n1 for this coordinator.
    pub fn identity(&self) -> AgentIdentity {
        agent_identity(&self.ca, "n1", &[&self.endpoint])
    }

    pub async fn session(&mut self) -> Session {
        soon("a session", self.sessions.recv())
            .await
            .expect("server")
    }

    pub fn stop(self) {
        self.server.abort();
    }
}

impl Session {
    pub async fn send(&self, message: ToAgent) {
        let sent = self.to_agent.send(Ok(message.into())).await;
        sent.expect("agent is there");
    }

    pub async fn welcome(&self, epoch: u64, endpoints: &[&str]) {
        self.send(ToAgent::Welcome(Welcome {
            epoch,
            heartbeat_seconds: 1,
            endpoints: strings(endpoints),
            epoch_proof: epoch.to_be_bytes().to_vec(),
            ..Welcome::default()
        }))
        .await;
    }

    pub async fn deliver(&self, order: &Order, sealed: &[u8]) {
        self.send(delivery(order, sealed)).await;
    }

    /// Delivers an order to an agent that may already have ended the session.
    pub async fn try_deliver(&self, order: &Order) {
        let _ = self.to_agent.send(Ok(delivery(order, &[]).into())).await;
    }

    pub async fn acknowledge(&self, id: &str) {
        self.send(ToAgent::Acknowledge(Acknowledge { id: id.to_owned() }))
            .await;
    }

    pub async fn goodbye(&self, reason: &str) {
        self.send(ToAgent::Goodbye(Goodbye {
            return_within_ms: 0,
            reason: reason.to_owned(),
        }))
        .await;
    }

    /// Returns the next message that `pick` accepts and skips the others. Returns `None` if the agent ended the stream.
    pub async fn next<T>(&mut self, pick: impl Fn(FromAgent) -> Option<T>) -> Option<T> {
        let wanted = async {
            loop {
                let message = self.from_agent.message().await.ok()??;
                if let Some(wanted) = message.message.and_then(&pick) {
                    return Some(wanted);
                }
            }
        };
        soon("a message", wanted).await
    }

    pub async fn done(&mut self) -> OrderDone {
        self.next(|message| {
            let FromAgent::Done(done) = message else {
                return None;
            };
            Some(*done)
        })
        .await
        .expect("a result")
    }
}

fn delivery(order: &Order, sealed: &[u8]) -> ToAgent {
    ToAgent::Delivery(Box::new(Delivery {
        order: Some(order.clone()),
        sealed: sealed.to_vec(),
    }))
}

struct Service {
    ca: Arc<Ca>,
    answers: Mutex<Answers>,
    sessions: mpsc::Sender<Session>,
    received: Arc<Mutex<Received>>,
}

#[tonic::async_trait]
impl Agent for Service {
    type SessionStream = ReceiverStream<Result<CoordinatorMessage, Status>>;
    type FetchArtifactStream = ReceiverStream<Result<ArtifactChunk, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let busy = self.answers.lock().expect("lock").busy.pop();
        if let Some(status) = busy {
            return Err(status);
        }
        let mut from_agent = request.into_inner();
        let Some(FromAgent::Hello(hello)) = from_agent.message().await?.and_then(|m| m.message)
        else {
            return Err(Status::invalid_argument("no hello"));
        };
        let (to_agent, answers) = mpsc::channel(16);
        let session = Session {
            hello,
            from_agent,
            to_agent,
        };
        self.sessions
            .send(session)
            .await
            .map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn fetch_artifact(
        &self,
        request: Request<FetchArtifactRequest>,
    ) -> Result<Response<Self::FetchArtifactStream>, Status> {
        let fetch = self.answers.lock().expect("lock").fetch.clone();
        let fetch = fetch.ok_or_else(|| Status::not_found("no such artifact"))?;
        let (sender, chunks) = mpsc::channel(4);
        let answers = fetch(request.into_inner());
        tokio::spawn(async move {
            for answer in answers {
                let chunk = answer.map(|data| ArtifactChunk { data });
                if sender.send(chunk).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(chunks)))
    }

    type ReceiveSnapshotStream = Streaming<FileChunk>;

    async fn receive_snapshot(
        &self,
        _request: Request<ReceiveSnapshotRequest>,
    ) -> Result<Response<Self::ReceiveSnapshotStream>, Status> {
        Err(Status::not_found("no such transfer"))
    }

    type ReceiveVolumeStream = ReceiverStream<Result<FileChunk, Status>>;

    /// Returns what was uploaded, for any transfer.
    async fn receive_volume(
        &self,
        _request: Request<ReceiveVolumeRequest>,
    ) -> Result<Response<Self::ReceiveVolumeStream>, Status> {
        let uploaded = self.received.lock().expect("lock").uploaded.clone();
        let (sender, chunks) = mpsc::channel(uploaded.len() + 1);
        for data in uploaded {
            sender.try_send(Ok(FileChunk { data })).expect("room");
        }
        Ok(Response::new(ReceiverStream::new(chunks)))
    }

    type SendBackupStream = ReceiverStream<Result<quorate_proto::v1::BackupAnswer, Status>>;

    async fn send_backup(
        &self,
        _request: Request<Streaming<quorate_proto::v1::BackupPart>>,
    ) -> Result<Response<Self::SendBackupStream>, Status> {
        Err(Status::not_found("the transfer has ended"))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<SnapshotPart>>,
    ) -> Result<Response<SendSnapshotResponse>, Status> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.and_then(|it| it.part);
        if first != Some(Part::Transfer(TRANSFER.to_owned())) {
            return Err(Status::not_found("no such transfer"));
        }
        while let Some(Part::Data(data)) = parts.message().await?.and_then(|it| it.part) {
            self.received.lock().expect("lock").uploaded.push(data);
        }
        Ok(Response::new(SendSnapshotResponse::default()))
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        let csr = request.into_inner().csr_pem;
        self.received.lock().expect("lock").renewals += 1;
        Ok(Response::new(sign(&self.ca, &csr, "n1", DAY)))
    }
}

#[tonic::async_trait]
impl Enrollment for Service {
    async fn enroll(
        &self,
        request: Request<EnrollRequest>,
    ) -> Result<Response<EnrollResponse>, Status> {
        let request = request.into_inner();
        let sent = (request.token_secret.clone(), request.csr_pem.clone());
        self.received.lock().expect("lock").enrollments.push(sent);
        let mut answers = self.answers.lock().expect("lock");
        if let Some(status) = &answers.enroll {
            return Err(status.clone());
        }
        if answers.lost > 0 {
            answers.lost -= 1;
            return Err(Status::unavailable("lost"));
        }
        let granted = sign(&self.ca, &request.csr_pem, "n1", DAY);
        Ok(Response::new(EnrollResponse {
            certificate_pem: granted.certificate_pem,
            ca_bundle_pem: granted.ca_bundle_pem,
            node_id: "n1".to_owned(),
            node_name: request.node_name,
        }))
    }
}
