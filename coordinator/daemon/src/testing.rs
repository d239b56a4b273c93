//! Test harness: a running coordinator, and clients for operators and agents.

use crate::serve::Daemon;
use hyper_util::rt::TokioIo;
use quorate_pki::{KeyRequest, TlsMaterial, client_config, pinned_client_config};
use quorate_proto::token::JoinToken;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::enrollment_client::EnrollmentClient;
use quorate_proto::v1::operator_client::OperatorClient;
use quorate_proto::v1::*;
use quorate_setup::backup::{RestoreOptions, RestoreReport, restore};
use quorate_setup::config::Config;
use quorate_setup::context_file::ContextFile;
use quorate_setup::init::initialize;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{self, Channel, Endpoint};
use tonic::{Status, Streaming};

pub use crate::server::problem;
pub use quorate_proto::v1::agent_message::Message as FromAgent;
pub use quorate_proto::v1::coordinator_message::Message as ToAgent;

/// Only a hang reaches this timeout.
pub const TIMEOUT: Duration = Duration::from_secs(10);

pub struct TestEnv {
    folder: tempfile::TempDir,
    pub daemon: Daemon,
    pub admin: TlsMaterial,
}

impl TestEnv {
    pub async fn new() -> Self {
        TestEnv::with_ca_age(Duration::ZERO).await
    }

    pub async fn with_ca_age(age: Duration) -> Self {
        quorate_setup::init::keep_owner();
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let etc = folder.path().join("etc");
        if !age.is_zero() {
            let created = quorate_system::clock::now() - age;
            quorate_access::auth::Files::new(&state)
                .create_ca(created)
                .unwrap();
        }
        let report = initialize(&state, &etc, &["localhost:7443".to_owned()]).await;
        TestEnv::start(folder, &report.unwrap().context).await
    }

    async fn start(folder: tempfile::TempDir, context: &Path) -> Self {
        let context = std::fs::read_to_string(context).unwrap();
        let context: ContextFile = quorate_proto::yaml::from_str(&context).unwrap();
        TestEnv {
            daemon: start_daemon(folder.path()).await,
            folder,
            admin: context.material(),
        }
    }

    pub fn state(&self) -> PathBuf {
        self.folder.path().join("state")
    }

    pub async fn restart(self) -> Self {
        self.daemon.stop().await;
        let daemon = start_daemon(self.folder.path()).await;
        TestEnv { daemon, ..self }
    }

    /// Downloads a backup as the command line does.
    pub async fn backup(&self) -> PathBuf {
        let mut admin = self.as_admin().await;
        let mut chunks = admin.backup(BackupRequest {}).await.unwrap().into_inner();
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.message().await.unwrap() {
            bytes.extend(chunk.data);
        }
        let file = self.folder.path().join("backup");
        std::fs::write(&file, bytes).unwrap();
        file
    }

    /// Restores a backup as if on another machine.
    pub async fn restored(backup: &Path) -> (Self, RestoreReport) {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("state");
        let etc = folder.path().join("etc");
        let advertise = ["localhost:7443", "127.0.0.1:7443"].map(str::to_owned);
        let restored = restore(RestoreOptions {
            backup: quorate_setup::backup::check(backup).unwrap(),
            state_dir: &state,
            config_dir: &etc,
            advertise: &advertise,
            force: false,
        });
        let report = restored.await.unwrap();
        (TestEnv::start(folder, &report.init.context).await, report)
    }

    pub async fn channel(&self, who: &TlsMaterial) -> Channel {
        let config = client_config(who).unwrap();
        dial(self.daemon.session_address, config).await.unwrap()
    }

    pub async fn enrollment_channel(&self, pin: &str) -> Result<Channel, transport::Error> {
        let config = pinned_client_config(pin).unwrap();
        dial(self.daemon.enroll_address, config).await
    }

    pub async fn operator(&self, who: &TlsMaterial) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel(who).await)
    }

    pub async fn as_admin(&self) -> OperatorClient<Channel> {
        self.operator(&self.admin).await
    }

    pub fn store(&self) -> &quorate_store::Store {
        &self.daemon.parts.store
    }

    /// A node with these credentials that connects to this coordinator.
    pub fn node_with(&self, id: &str, material: &TlsMaterial) -> TestNode {
        TestNode {
            address: self.daemon.session_address,
            id: id.to_owned(),
            material: material.clone(),
        }
    }

    pub async fn user(&self, name: &str, role: &str) -> TlsMaterial {
        let key = KeyRequest::generate().unwrap();
        let request = CreateUserRequest {
            name: name.to_owned(),
            role: role.to_owned(),
            csr_pem: key.csr_pem.clone(),
            validity_seconds: 0,
        };
        let granted = response_of(self.as_admin().await.create_user(request).await);
        material(key, granted.certificate_pem, granted.ca_bundle_pem)
    }

    pub async fn token(&self, node: &str) -> JoinToken {
        let request = CreateTokenRequest {
            node: node.to_owned(),
            ..Default::default()
        };
        JoinToken::decode(&self.create_token(request).await).unwrap()
    }

    /// Returns its text.
    pub async fn create_token(&self, request: CreateTokenRequest) -> String {
        response_of(self.as_admin().await.create_token(request).await).token
    }

    pub async fn tokens(&self) -> ListTokensResponse {
        let request = ListTokensRequest::default();
        response_of(self.as_admin().await.list_tokens(request).await)
    }

    pub async fn enroll(
        &self,
        token: &JoinToken,
        request: EnrollRequest,
    ) -> Result<EnrollResponse, Status> {
        let channel = self.enrollment_channel(&token.pin).await.unwrap();
        let answer = EnrollmentClient::new(channel).enroll(request).await;
        answer.map(tonic::Response::into_inner)
    }

    /// Enrolls with a new key.
    pub async fn enroll_as(&self, token: &JoinToken, name: &str) -> Result<EnrollResponse, Status> {
        let key = KeyRequest::generate().unwrap();
        self.enroll(token, enroll_request(token, name, &key)).await
    }

    /// Enrolls a node.
    pub async fn node(&self, name: &str) -> TestNode {
        let token = self.token("").await;
        let key = KeyRequest::generate().unwrap();
        let request = enroll_request(&token, name, &key);
        let granted = self.enroll(&token, request).await.unwrap();
        let material = material(key, granted.certificate_pem, granted.ca_bundle_pem);
        self.node_with(&granted.node_id, &material)
    }

    pub async fn nodes(&self) -> Vec<NodeInfo> {
        list_nodes(&mut self.as_admin().await).await.unwrap()
    }

    pub async fn listed(&self, name: &str) -> NodeInfo {
        let mut nodes = self.nodes().await.into_iter();
        nodes.find(|it| it.name == name && !it.revoked).unwrap()
    }

    /// Applies the file of a new cluster.
    pub async fn apply(&self, file: &str) {
        let mut request = ApplyRequest::default();
        request.plan.get_or_insert_default().file = file.to_owned();
        self.as_admin().await.apply(request).await.unwrap();
    }

    pub async fn status(&self) -> StatusResponse {
        let mut admin = self.as_admin().await;
        response_of(admin.status(StatusRequest::default()).await)
    }

    pub async fn artifacts(&self) -> Vec<ArtifactRef> {
        let mut admin = self.as_admin().await;
        response_of(admin.list_artifacts(ListArtifactsRequest {}).await).artifacts
    }

    /// The number of files in the artifacts' directory.
    pub fn artifact_files(&self) -> usize {
        self.state().join("artifacts").read_dir().unwrap().count()
    }

    /// Sends the first report of the node n1, and waits until it is listed.
    pub async fn report(&self, session: &TestSession, host: HostFacts) {
        let report = NodeReport {
            sequence: 1,
            unix_ms: quorate_system::clock::unix_ms(),
            host: Some(host),
            ..NodeReport::default()
        };
        session.report(report).await;
        until(|| async { self.listed("n1").await.host.is_some() }).await;
    }

    /// The audit log, newest first.
    pub async fn audit(&self) -> Vec<AuditEntry> {
        let mut admin = self.as_admin().await;
        response_of(admin.list_audit(ListAuditRequest { limit: 1000 }).await).entries
    }

    pub async fn audited(&self, what: &str) -> Vec<AuditEntry> {
        let entries = self.audit().await.into_iter();
        entries.filter(|entry| entry.what == what).collect()
    }

    /// Asserts that a message to the node arrives in this session.
    pub async fn assert_reaches(&self, name: &str, session: &mut TestSession) {
        let message = ToAgent::Acknowledge(Acknowledge { id: name.into() });
        let sessions = &self.daemon.parts.sessions;
        sessions.send(name, message.clone().into()).unwrap();
        assert_eq!(session.next().await, Some(message));
    }

    pub async fn revoke_node(&self, name: &str) {
        let request = RevokeNodeRequest { name: name.into() };
        self.as_admin().await.revoke_node(request).await.unwrap();
    }

    pub async fn revoke_user(&self, name: &str) {
        let request = RevokeUserRequest { name: name.into() };
        self.as_admin().await.revoke_user(request).await.unwrap();
    }

    /// Whether a new connection with this configuration can list nodes.
    pub async fn accepts(&self, config: ClientConfig) -> bool {
        match dial(self.daemon.session_address, config).await {
            Ok(channel) => list_nodes(&mut OperatorClient::new(channel)).await.is_ok(),
            Err(_) => false,
        }
    }

    pub async fn upload(
        &self,
        header: ArtifactRef,
        content: &[u8],
    ) -> Result<AddArtifactResponse, Status> {
        let data = content.chunks(100_000).map(|it| Part::Data(it.to_vec()));
        let parts = std::iter::once(Part::Header(header)).chain(data);
        let parts: Vec<_> = parts.map(upload_part).collect();
        let mut admin = self.as_admin().await;
        let answer = admin.add_artifact(tokio_stream::iter(parts)).await;
        answer.map(tonic::Response::into_inner)
    }
}

pub fn upload_part(part: Part) -> AddArtifactRequest {
    AddArtifactRequest { part: Some(part) }
}

pub async fn list_nodes(client: &mut OperatorClient<Channel>) -> Result<Vec<NodeInfo>, Status> {
    let answer = client.list_nodes(ListNodesRequest::default()).await?;
    Ok(answer.into_inner().nodes)
}

async fn start_daemon(folder: &Path) -> Daemon {
    let text = format!(
        "advertise: localhost:7443\nlisten: 127.0.0.1:0\nstate_dir: {}\n\
         enroll_advertise: localhost:7444\nmetrics: 127.0.0.1:0\n",
        folder.join("state").display()
    );
    let config = Config::parse(&text).unwrap();
    let daemon = Daemon::start(&config, None).await.unwrap();
    daemon.parts.store.hold_virtual_time();
    daemon
}

pub fn material(key: KeyRequest, certificate: String, ca: String) -> TlsMaterial {
    TlsMaterial {
        cert_chain_pem: certificate,
        key_pem: key.key_pem,
        ca_bundle_pem: ca,
    }
}

pub fn enroll_request(token: &JoinToken, name: &str, key: &KeyRequest) -> EnrollRequest {
    EnrollRequest {
        token_id: token.id.clone(),
        token_secret: token.secret.to_string(),
        csr_pem: key.csr_pem.clone(),
        node_name: name.to_owned(),
        machine_id: format!("machine-{name}"),
        ..EnrollRequest::default()
    }
}

pub async fn dial(address: SocketAddr, config: ClientConfig) -> Result<Channel, transport::Error> {
    let connect = tower::service_fn(move |_| {
        let config = config.clone();
        async move { tls(address, config).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://localhost")
        .user_agent(quorate_proto::frozen::USER_AGENT)?
        .connect_with_connector(connect)
        .await
}

pub async fn tls(address: SocketAddr, config: ClientConfig) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TcpStream::connect(address).await?;
    TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
}

/// A TCP connection on which `bytes` have been sent.
pub async fn sent_to(address: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Waits until the coordinator closes the connection, and returns what it has sent. A reset counts as closing.
pub async fn rest(mut stream: TcpStream) -> Vec<u8> {
    let mut heard = Vec::new();
    let ended = timeout(TIMEOUT, stream.read_to_end(&mut heard)).await;
    assert!(ended.is_ok(), "the connection is still open");
    heard
}

#[track_caller]
pub fn response_of<T>(answer: Result<tonic::Response<T>, Status>) -> T {
    answer.unwrap().into_inner()
}

/// The code of the problem with which a call has failed.
pub fn code_of<T: std::fmt::Debug>(answer: Result<T, Status>) -> String {
    problem(&answer.unwrap_err()).code
}

pub struct TestNode {
    pub address: SocketAddr,
    pub id: String,
    pub material: TlsMaterial,
}

pub struct TestSession {
    sender: mpsc::Sender<AgentMessage>,
    receiver: Streaming<CoordinatorMessage>,
}

impl TestNode {
    pub async fn client(&self) -> Result<AgentClient<Channel>, transport::Error> {
        let channel = dial(self.address, client_config(&self.material).unwrap()).await?;
        Ok(AgentClient::new(channel))
    }

    /// Renews the certificate over a new connection and switches to it. Returns `None` if that is rejected.
    pub async fn renew(&mut self) -> Option<()> {
        let key = KeyRequest::generate().unwrap();
        let csr_pem = key.csr_pem.clone();
        let mut client = self.client().await.ok()?;
        let granted = client.renew(RenewRequest { csr_pem }).await.ok()?;
        let granted = granted.into_inner();
        self.material = material(key, granted.certificate_pem, granted.ca_bundle_pem);
        Some(())
    }

    pub async fn open(&self, hello_id: &str) -> TestSession {
        self.send_hello(Hello {
            node_id: hello_id.to_owned(),
            agent_version: "1.2.3".to_owned(),
            protocol: quorate_proto::limits::PROTOCOL,
            ..Hello::default()
        })
        .await
    }

    pub async fn send_hello(&self, hello: Hello) -> TestSession {
        let (sender, messages) = mpsc::channel(16);
        sender.send(FromAgent::Hello(hello).into()).await.unwrap();
        let mut client = self.client().await.unwrap();
        let receiver = response_of(client.session(ReceiverStream::new(messages)).await);
        TestSession { sender, receiver }
    }

    /// Opens a session and waits for the welcome.
    pub async fn session(&self) -> TestSession {
        let mut session = self.open(&self.id).await;
        session.welcome().await;
        session
    }

    pub async fn welcome(&self) -> Welcome {
        self.open(&self.id).await.welcome().await
    }
}

impl TestSession {
    pub async fn send(&self, what: FromAgent) {
        self.sender.send(what.into()).await.unwrap();
    }

    pub async fn report(&self, report: NodeReport) {
        self.send(FromAgent::Report(Box::new(report))).await;
    }

    /// Sends a heartbeat, whose reply tells the agent when it was last heard.
    pub async fn assert_heard(&mut self) {
        let beat = Heartbeat {
            sequence: 7,
            unix_ms: 1,
        };
        self.send(FromAgent::Heartbeat(beat)).await;
        assert_eq!(self.next().await, Some(ToAgent::Heard(beat)));
    }

    pub async fn welcome(&mut self) -> Welcome {
        match self.next().await {
            Some(ToAgent::Welcome(welcome)) => welcome,
            other => panic!("no welcome: {other:?}"),
        }
    }

    pub async fn assert_dismissed(&mut self) {
        assert!(matches!(self.next().await, Some(ToAgent::Goodbye(_))));
        assert_eq!(self.next().await, None);
    }

    /// Returns `None` when the stream ends or fails.
    pub async fn next(&mut self) -> Option<ToAgent> {
        let heard = timeout(TIMEOUT, self.receiver.message())
            .await
            .expect("no message arrived in time");
        heard.ok().flatten().and_then(|message| message.message)
    }
}

/// Polls until the condition holds.
pub async fn until<F: Future<Output = bool>>(mut so: impl FnMut() -> F) {
    timeout(TIMEOUT, async {
        while !so().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("the condition did not hold in time");
}

/// Opens a session whose agent has reported.
pub async fn connect(env: &TestEnv, node: &TestNode) -> TestSession {
    let session = node.session().await;
    env.report(&session, HostFacts::default()).await;
    session
}

/// Answers the next query with one line, whose text is also the cursor.
pub async fn reply(session: &mut TestSession, text: &str) -> LogQuery {
    let query = loop {
        if let ToAgent::LogQuery(query) = session.next().await.unwrap() {
            break query;
        }
    };
    let line = LogLine {
        unix_ms: 1,
        text: text.to_owned(),
    };
    let reply = LogReply {
        id: query.id,
        page: Some(LogPage {
            lines: vec![line],
            cursor: text.to_owned(),
            ..LogPage::default()
        }),
        ..LogReply::default()
    };
    session.send(FromAgent::LogReply(Box::new(reply))).await;
    query
}
