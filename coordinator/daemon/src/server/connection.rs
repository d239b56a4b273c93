//! An established TLS connection and the identity of its peer.

use super::limits::{Limiter, Permit};
use quorate_access::auth::Auth;
use quorate_pki::{Identity, Role, inspect_der};
use quorate_proto::frozen;
use quorate_proto::v1::{Code, Problem};
use quorate_system::clock;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::server::TlsStream;

/// Attached to every request on the connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// None on the enrollment listener.
    pub caller: Option<Arc<Caller>>,
}

/// Attaches the peer and this version to the calls of a client inside this process.
impl tonic::service::Interceptor for Peer {
    fn call(
        &mut self,
        mut request: tonic::Request<()>,
    ) -> Result<tonic::Request<()>, tonic::Status> {
        request.extensions_mut().insert(self.clone());
        let version = tonic::metadata::MetadataValue::from_static(frozen::USER_AGENT);
        request.metadata_mut().insert("user-agent", version);
        Ok(request)
    }
}

/// The identity in the verified client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub identity: Identity,
    pub serial: String,
    /// The subject of the CA.
    pub issuer: String,
    pub expires: SystemTime,
}

impl Caller {
    /// Whether its certificate has not expired, been revoked or lost its CA since the handshake.
    pub fn is_valid(&self, auth: &Auth) -> bool {
        !self.has_expired() && !self.is_revoked(auth)
    }

    pub fn is_revoked(&self, auth: &Auth) -> bool {
        auth.is_denied(&self.identity, &self.serial) || !auth.accepts_issuer(&self.issuer)
    }

    pub fn has_expired(&self) -> bool {
        self.expires <= clock::now()
    }

    fn of(stream: &TlsStream<TcpStream>) -> Result<Option<Arc<Self>>, Problem> {
        let (_, session) = stream.get_ref();
        let Some(certificate) = session.peer_certificates().and_then(<[_]>::first) else {
            return Ok(None);
        };
        let unusable = |error: quorate_pki::PkiError| {
            Problem::new(Code::UnauthenticatedCertificate, error.to_string())
        };
        let info = inspect_der(certificate).map_err(unusable)?;
        Ok(Some(Arc::new(Caller {
            identity: Identity::from_cert_der(certificate).map_err(unusable)?,
            serial: info.serial,
            issuer: info.issuer,
            expires: info.not_after,
        })))
    }
}

pub struct Connection {
    /// Boxed, because it is over a kilobyte and a task reserves room for it in each of its states.
    pub stream: Box<TlsStream<TcpStream>>,
    /// The runtime that polls the socket, and therefore must serve the connection.
    pub runtime: Handle,
    pub peer: Peer,
    /// The permits of the source address and, for an agent, of its node.
    pub permit: (Permit<IpAddr>, Option<Permit<String>>),
}

impl Connection {
    pub fn new(
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        permit: Permit<IpAddr>,
        nodes: &Limiter<String>,
    ) -> Result<Self, Problem> {
        let caller = Caller::of(&stream)?;
        let agent = caller.as_ref().filter(|it| it.identity.role == Role::Agent);
        let own = agent.map(|it| {
            let problem = || {
                Problem::new(
                    Code::ExhaustedConnections,
                    format!("{} has too many connections", it.identity),
                )
            };
            // The holder of an expired certificate must not use up the node's connections.
            let suffix = if it.has_expired() { " expired" } else { "" };
            let key = format!("{}{suffix}", it.identity.id);
            nodes.try_acquire(key).ok_or_else(problem)
        });
        let permit = (permit, own.transpose()?);
        Ok(Connection {
            stream: Box::new(stream),
            runtime: Handle::current(),
            peer: Peer { address, caller },
            permit,
        })
    }
}
