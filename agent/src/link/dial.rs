//! Dials one endpoint: TCP, TLS with our own configuration, HTTP/2 with keep-alive.

use super::failure::LinkFailure;
use crate::state::identity::AgentIdentity;
use arc_swap::ArcSwap;
use hyper_util::rt::TokioIo;
use quorate_pki::{PkiError, TlsMaterial};
use quorate_proto::failover::first_to_answer;
use quorate_proto::limits::{
    ARTIFACT_CHUNK_BYTES, KEEPALIVE_INTERVAL_SECONDS, KEEPALIVE_TIMEOUT_SECONDS,
};
use quorate_proto::sync::lock;
use quorate_proto::token::parse_endpoint;
use quorate_proto::v1::{Code, Problem};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

/// Covers the TCP, TLS and HTTP/2 handshakes. Even a loaded coordinator completes them in well under a second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The local address of the latest connection to a coordinator.
static LOCAL_ADDRESS: Mutex<Option<IpAddr>> = Mutex::new(None);

/// The address from which a coordinator was last reached.
pub fn local_address() -> Option<IpAddr> {
    *lock(&LOCAL_ADDRESS)
}

/// Dials with the current certificate, so a renewed one is used from the next connection on.
#[derive(Clone)]
pub struct Dialer {
    material: Arc<ArcSwap<TlsMaterial>>,
    last: Arc<Mutex<Option<CachedConfig>>>,
}

/// A TLS configuration with the material that it was built from. Parsing keys and certificates costs a fifth of a handshake.
type CachedConfig = (Arc<TlsMaterial>, ClientConfig);

impl Dialer {
    pub fn new(material: Arc<ArcSwap<TlsMaterial>>) -> Self {
        let last = Arc::default();
        Dialer { material, last }
    }

    /// For a certificate that is never replaced.
    pub fn fixed(material: TlsMaterial) -> Self {
        Dialer::new(Arc::new(ArcSwap::from_pointee(material)))
    }

    fn config(&self) -> Result<ClientConfig, PkiError> {
        let material = self.material.load_full();
        let mut last = lock(&self.last);
        let config = match last.take() {
            Some((of, config)) if Arc::ptr_eq(&of, &material) => config,
            Some(_) | None => quorate_pki::client_config(&material)?,
        };
        *last = Some((material, config.clone()));
        Ok(config)
    }

    pub async fn channel(&self, endpoint: &str) -> Result<Channel, LinkFailure> {
        let config = self.config().map_err(|error| {
            Problem::new(
                Code::IdentityBroken,
                "the agent's certificate cannot be used",
            )
            .because(error.to_string())
            .next("enroll again: quorate-agent enroll --force TOKEN")
        })?;
        connect(endpoint, config).await
    }

    /// Connects to the first of these endpoints that responds.
    pub async fn any_channel(
        &self,
        endpoints: &[String],
    ) -> Result<(String, Channel), LinkFailure> {
        let dial = |endpoint: String| {
            let dialer = self.clone();
            async move { dialer.channel(&endpoint).await }
        };
        let none = || {
            Problem::new(
                Code::IdentityBroken,
                "the agent's identity has no coordinator address",
            )
            .into()
        };
        first_to_answer(endpoints, dial)
            .await
            .map_err(|it| it.unwrap_or_else(none))
    }
}

/// `endpoint` is host:port. The server's certificate must be valid for that host.
pub async fn connect(endpoint: &str, config: ClientConfig) -> Result<Channel, LinkFailure> {
    let address = parse_endpoint(endpoint)?;
    let name = ServerName::try_from(address.host.clone())
        .map_err(|error| Problem::new(Code::EndpointMalformed, error.to_string()).at(endpoint))?;
    let port = u16::try_from(address.port).unwrap_or_default();
    let target = Arc::new((address.host, port, name));
    let has_client_cert = config.client_auth_cert_resolver.has_certs();
    let tls = TlsConnector::from(Arc::new(config));
    let connector = tower::service_fn(move |_: http::Uri| {
        let target = target.clone();
        let tls = tls.clone();
        async move {
            let (host, port, name) = &*target;
            let tcp = TcpStream::connect((host.as_str(), *port)).await?;
            tcp.set_nodelay(true)?;
            let local = tcp.local_addr()?.ip().to_canonical();
            *lock(&LOCAL_ADDRESS) = Some(local);
            let mut stream = tls.connect(name.clone(), tcp).await?;
            // In TLS 1.3 a rejected client certificate shows only on the first read. Read here, because HTTP/2 keeps only the error text.
            if has_client_cert {
                stream.fill_buf().await?;
            }
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    // With https:// tonic would insist on a TLS configuration of its own.
    let http2 = Endpoint::from_static("http://quorate")
        .user_agent(quorate_proto::frozen::USER_AGENT)
        .map_err(|error| LinkFailure::from_transport(endpoint, &error))?
        .http2_keep_alive_interval(Duration::from_secs(KEEPALIVE_INTERVAL_SECONDS))
        .keep_alive_timeout(Duration::from_secs(KEEPALIVE_TIMEOUT_SECONDS))
        // With the default of 16 KiB, each chunk of an artifact would take 17 frames.
        .max_frame_size(u32::try_from(2 * ARTIFACT_CHUNK_BYTES).ok())
        .keep_alive_while_idle(true);
    let dialled = http2.connect_with_connector(connector);
    match tokio::time::timeout(CONNECT_TIMEOUT, dialled).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(LinkFailure::from_transport(endpoint, &error)),
        Err(_) => Err(Problem::new(
            Code::CoordinatorUnreachable,
            format!(
                "cannot connect to the coordinator within {} s",
                CONNECT_TIMEOUT.as_secs()
            ),
        )
        .at(endpoint)
        .because("a firewall drops the packets, or the machine is down")
        .next("check the address, and that this node can reach the port")
        .into()),
    }
}

/// Opens a channel outside the session, for bulk transfers and renewals, to the first endpoint that responds.
pub async fn side_channel(identity: &AgentIdentity) -> Result<(String, Channel), LinkFailure> {
    let dialer = Dialer::fixed(identity.material.clone());
    dialer.any_channel(&identity.endpoints).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fake_coordinator::{Answers, Coordinator, agent_identity};
    use crate::testing::fixtures::ca;

    /// It trusts the coordinator, but another CA has signed its certificate.
    fn untrusted(coordinator: &Coordinator) -> AgentIdentity {
        let mut identity = agent_identity(&ca(), "n1", &[&coordinator.endpoint]);
        identity.material.ca_bundle_pem = coordinator.ca.cert_pem().to_owned();
        identity
    }

    #[tokio::test]
    async fn each_dial_presents_the_current_certificate() {
        let coordinator = Coordinator::start(Answers::default()).await;
        let endpoint = &coordinator.endpoint;
        let material = Arc::new(ArcSwap::from_pointee(coordinator.identity().material));
        let dialer = Dialer::new(Arc::clone(&material));
        dialer.channel(endpoint).await.expect("let in");
        material.store(untrusted(&coordinator).material.into());
        dialer.channel(endpoint).await.expect_err("refused");
    }

    #[tokio::test]
    async fn a_rejected_certificate_suggests_enrolling_again() {
        let coordinator = Coordinator::start(Answers::default()).await;
        let refused = side_channel(&untrusted(&coordinator)).await;
        let problem = refused.expect_err("refused").problem;
        assert_eq!(problem.code, "certificate-refused");
        assert!(problem.next.contains("enroll --force"), "{problem}");
    }
}
