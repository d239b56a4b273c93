//! The connection to the coordinator: a tonic channel over our own TLS configuration.

mod cause;
pub mod known;

use super::exit::Exit;
use super::failure::{Failure, Outcome};
use super::streams::Streams;
use hyper_util::rt::TokioIo;
use quorate_proto::failover::first_to_answer;
use quorate_proto::frozen;
use quorate_proto::limits::{KEEPALIVE_TIMEOUT_SECONDS, MAX_MESSAGE_BYTES};
use quorate_proto::v1::operator_client::OperatorClient;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::context_file::ContextFile;
use quorate_setup::init::CONFIG_DIR;
use quorate_setup::lost_address::LostAddress;
use quorate_system::clock;
use rustls_pki_types::ServerName;
use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status, Streaming};
use tower::service_fn;

/// Allows for a lost packet or two in each step of the TCP and TLS handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Short, so that a command soon notices the loss of the leader.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of calls that the coordinator answers from its own state.
pub const SHORT: Duration = Duration::from_secs(30);
/// Timeout of calls that wait for nodes, which may run tools with their own timeouts.
pub const LONG: Duration = Duration::from_secs(180);
/// A page is about 1 MiB, but the plans and checks of thousands of nodes are not paged.
const MAX_RESPONSE_BYTES: usize = 64 * 1024 * 1024;

pub type Client = OperatorClient<Channel>;

/// A method of [`Client`] with the request `R` and the response `T`.
pub trait Method<R, T>: AsyncFn(&mut Client, R) -> Result<Response<T>, Status> + Copy {}

impl<R, T, F: AsyncFn(&mut Client, R) -> Result<Response<T>, Status> + Copy> Method<R, T> for F {}

/// A command's connection to the coordinator, with the streams on which it reports.
pub struct Api<'a> {
    pub streams: &'a Streams,
    pub context: ContextFile,
    pub client: Client,
}

impl<'a> Api<'a> {
    pub async fn open(streams: &'a Streams, context: ContextFile) -> Outcome<Self> {
        let client = connect(&context).await?;
        Ok(Api {
            streams,
            context,
            client,
        })
    }

    pub async fn call<R, T>(&self, method: impl Method<R, T>, request: R) -> Outcome<T> {
        self.within(SHORT, method, request).await
    }

    pub async fn long<R, T>(&self, method: impl Method<R, T>, request: R) -> Outcome<T> {
        self.within(LONG, method, request).await
    }

    pub async fn within<R, T>(
        &self,
        limit: Duration,
        method: impl Method<R, T>,
        request: R,
    ) -> Outcome<T> {
        let mut client = self.client.clone();
        match timeout(limit, Box::pin(method(&mut client, request))).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.failure(&status).await),
            Err(_) => {
                let seconds = limit.as_secs();
                let what = format!("the coordinator did not respond within {seconds} s");
                let problem = Problem::new(Code::CoordinatorSilent, what)
                    .at(&self.context.server)
                    .next("on the coordinator host: journalctl -u quorate-coordinator");
                Err(Failure::new(Exit::Unreachable, problem))
            }
        }
    }

    /// The next message of a stream.
    pub async fn next<T>(&self, stream: &mut Streaming<T>) -> Outcome<Option<T>> {
        match stream.message().await {
            Ok(message) => Ok(message),
            Err(status) => Err(self.failure(&status).await),
        }
    }

    /// Converts an error response or a broken connection into a failure.
    pub async fn failure(&self, status: &Status) -> Failure {
        let broken = matches!(
            status.code(),
            tonic::Code::Unavailable | tonic::Code::Unknown | tonic::Code::Internal
        ) || is_unsent(status);
        match status.source() {
            // Only local errors have a source; a response from the coordinator has none.
            Some(source) if broken && status.details().is_empty() => {
                let dialer = Dialer::new(&self.context).ok();
                Box::pin(unreachable(source, &self.context.server, dialer.as_ref())).await
            }
            Some(_) | None => Failure::from_status(status),
        }
    }
}

/// Connects eagerly, so that a connection error is reported as such.
async fn connect(context: &ContextFile) -> Outcome<Client> {
    context.check_expiry(clock::unix_ms())?;
    let dialer = Dialer::new(context)?;
    let probe = dialer.clone();
    let endpoint = Endpoint::from_static("http://coordinator")
        .user_agent(frozen::USER_AGENT)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(Duration::from_secs(KEEPALIVE_TIMEOUT_SECONDS))
        .keep_alive_while_idle(true);
    let connector = service_fn(move |_| {
        let dialer = dialer.clone();
        async move { dialer.open().await.map(TokioIo::new) }
    });
    let channel = match endpoint.connect_with_connector(connector).await {
        Ok(channel) => channel,
        Err(error) => return Err(unreachable(&error, &context.server, Some(&probe)).await),
    };
    Ok(OperatorClient::new(channel)
        .max_decoding_message_size(MAX_RESPONSE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

#[derive(Clone)]
struct Dialer {
    context: Arc<ContextFile>,
    tls: TlsConnector,
}

impl Dialer {
    fn new(context: &ContextFile) -> Outcome<Self> {
        let invalid = |what: String| Problem::new(Code::ContextUnreadable, what).at("context file");
        server_name(&context.server).map_err(|what| invalid(what.into()))?;
        let config = quorate_pki::client_config(&context.material())
            .map_err(|error| invalid(error.to_string()))?;
        Ok(Dialer {
            context: Arc::new(context.clone()),
            tls: TlsConnector::from(Arc::new(config)),
        })
    }

    /// Finds out why the server closes connections. A TLS 1.3 client learns of a rejected certificate only when it
    /// reads, and its first write may fail before that. This probe therefore reads first.
    async fn probe_rejection(&self) -> Option<cause::Cause> {
        let work = async { self.open().await?.read_u8().await };
        match timeout(CONNECT_TIMEOUT, work).await {
            Ok(Err(error)) => Some(cause::classify(&error)),
            Ok(Ok(_)) | Err(_) => None,
        }
    }

    async fn open(&self) -> io::Result<TlsStream<TcpStream>> {
        let dial = |address: String| {
            let tls = self.tls.clone();
            let work = async move {
                let stream = TcpStream::connect(&address).await?;
                stream.set_nodelay(true)?;
                tls.connect(server_name(&address).map_err(io::Error::other)?, stream)
                    .await
            };
            async {
                timeout(CONNECT_TIMEOUT, work)
                    .await
                    .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            }
        };
        let opened = first_to_answer(&known::addresses(&self.context), dial).await;
        opened
            .map(|it| it.1)
            .map_err(|it| it.unwrap_or(io::ErrorKind::NotFound.into()))
    }
}

fn server_name(address: &str) -> Result<ServerName<'static>, &'static str> {
    let (host, _) = address
        .rsplit_once(':')
        .ok_or("`server` is not HOST:PORT")?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).map_err(|_| "`server` has an invalid host")
}

/// Whether the connection closed before the request was sent, as it may when the certificate is rejected.
fn is_unsent(status: &Status) -> bool {
    status.code() == tonic::Code::Cancelled && status.message() == "operation was canceled"
}

async fn unreachable(
    error: &(dyn Error + 'static),
    server: &str,
    dialer: Option<&Dialer>,
) -> Failure {
    let mut cause = cause::classify(error);
    let chain = std::iter::successors(Some(error), |&link| link.source());
    let detail = chain.map(ToString::to_string).collect();
    if let (cause::Cause::Closed | cause::Cause::Other(_), Some(dialer)) = (&cause, dialer) {
        cause = dialer.probe_rejection().await.unwrap_or(cause);
    }
    let mut problem = cause::problem(&cause, server);
    if let Some(lost) = LostAddress::find(Path::new(CONFIG_DIR))
        && lost.advertised.to_string() == server
    {
        let address = lost.advertised.ip();
        problem.next += &format!(
            "\nthis machine does not have {address}; if it has lost that address, give it back\n\
             to move the only control plane with its data instead: quorate cluster recover --address NEW"
        );
    }
    Failure {
        exit: Exit::Unreachable,
        problems: vec![problem],
        detail,
    }
}
