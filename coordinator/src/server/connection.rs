//! A connection after its handshake, and who is on the other side.

use super::gate::{Gate, Pass};
use quorate_pki::{Identity, Role, inspect_der};
use quorate_proto::v1::Problem;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::server::TlsStream;

/// In every request of the connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// None on the enrolment listener.
    pub caller: Option<Arc<Caller>>,
}

/// From the certificate, after the handshake has verified it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    pub identity: Identity,
    pub serial: String,
    pub expires: SystemTime,
}

impl Caller {
    fn of(stream: &TlsStream<TcpStream>) -> Result<Option<Arc<Self>>, Problem> {
        let (_, session) = stream.get_ref();
        let Some(certificate) = session.peer_certificates().and_then(<[_]>::first) else {
            return Ok(None);
        };
        let unusable = |error: quorate_pki::PkiError| {
            Problem::new("unauthenticated-certificate", error.to_string())
        };
        let info = inspect_der(certificate).map_err(unusable)?;
        Ok(Some(Arc::new(Caller {
            identity: Identity::from_cert_der(certificate).map_err(unusable)?,
            serial: info.serial,
            expires: info.not_after,
        })))
    }
}

pub struct Connection {
    /// Boxed: it is over a kilobyte, and a task has room for it in each of its states.
    pub stream: Box<TlsStream<TcpStream>>,
    /// That watches its socket, and so is to serve it.
    pub runtime: Handle,
    pub peer: Peer,
    /// Of its source, and of its node if it is an agent's.
    pub pass: (Pass<IpAddr>, Option<Pass<String>>),
}

impl Connection {
    pub fn new(
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        pass: Pass<IpAddr>,
        nodes: &Gate<String>,
    ) -> Result<Self, Problem> {
        let caller = Caller::of(&stream)?;
        let agent = caller.as_ref().filter(|it| it.identity.role == Role::Agent);
        let own = agent.map(|it| {
            let problem = || {
                Problem::new(
                    "exhausted-connections",
                    format!("{} has too many", it.identity),
                )
            };
            nodes.enter(it.identity.id.clone()).ok_or_else(problem)
        });
        let pass = (pass, own.transpose()?);
        Ok(Connection {
            stream: Box::new(stream),
            runtime: Handle::current(),
            peer: Peer { address, caller },
            pass,
        })
    }
}
