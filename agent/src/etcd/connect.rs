//! A gRPC channel to etcd over our own TLS connection. tonic's TLS supports neither our crypto provider nor an etcd with only TLS 1.2.

use super::EtcdAccess;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint};

/// A channel that dials on its first call, and again after a broken connection.
pub(super) fn channel(access: &EtcdAccess, within: Duration) -> Channel {
    let origin = Uri::builder()
        .scheme("https")
        .authority(access.authority())
        .path_and_query("/")
        .build()
        .unwrap_or_default();
    let access = access.clone();
    // The http scheme only stops tonic from adding its own TLS.
    Endpoint::from_static("http://etcd")
        .origin(origin)
        .connect_timeout(within)
        .connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let access = access.clone();
            async move { dial(&access).await.map(TokioIo::new) }
        }))
}

pub(super) fn socket_channel(socket: PathBuf) -> Channel {
    Endpoint::from_static("http://etcd").connect_with_connector_lazy(tower::service_fn(
        move |_: Uri| {
            let connecting = UnixStream::connect(socket.clone());
            async move { connecting.await.map(TokioIo::new) }
        },
    ))
}

async fn dial(access: &EtcdAccess) -> Result<TlsStream<TcpStream>, Error> {
    let (stream, authority) = connect_with_fallback(access).await?;
    stream.set_nodelay(true)?;
    let host = host_of(authority);
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
    TlsConnector::from(access.tls()).connect(name, stream).await
}

/// Returns the stream and the address that accepted it. If both addresses fail, the error is that of the first.
async fn connect_with_fallback(access: &EtcdAccess) -> Result<(TcpStream, &str), Error> {
    let first = access.authority();
    let first_error = match connect(access, first).await {
        Ok(stream) => return Ok((stream, first)),
        Err(error) => error,
    };
    let refused = first_error.kind() == ErrorKind::ConnectionRefused;
    let Some(other) = access.fallback.as_deref().filter(|_| refused) else {
        return Err(first_error);
    };
    match connect(access, other).await {
        Ok(stream) => Ok((stream, other)),
        Err(_) => Err(first_error),
    }
}

async fn connect(access: &EtcdAccess, authority: &str) -> Result<TcpStream, Error> {
    match access.from {
        None => TcpStream::connect(authority).await,
        Some(sources) => connect_from(sources, authority).await,
    }
}

/// Connects from a fixed source address. `authority` must be a loopback IP address, not a host name.
async fn connect_from(sources: [SocketAddr; 2], authority: &str) -> Result<TcpStream, Error> {
    let to: SocketAddr = authority
        .parse()
        .map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    let same_family = |source: &SocketAddr| source.is_ipv4() == to.is_ipv4();
    if let Some(source) = sources.into_iter().find(same_family) {
        if source.port() != 0 {
            // Release the port as soon as the socket closes, so that the next call can bind it.
            socket.set_reuseaddr(true)?;
            socket.set_zero_linger()?;
        }
        socket.bind(source)?;
    }
    socket.connect(to).await
}

/// The host without its port and without IPv6's brackets.
fn host_of(authority: &str) -> &str {
    let host = authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host);
    host.strip_prefix('[')
        .and_then(|inner| inner.strip_suffix(']'))
        .unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::EtcdClient;
    use crate::etcd::testing::TestCluster;

    /// Both addresses are IPv4, because the machine may have IPv6 disabled.
    #[tokio::test]
    async fn falls_back_to_the_second_address() {
        let cluster = TestCluster::start().await;
        let there = cluster.access(1);
        let answers = async |access: &EtcdAccess| {
            let client = EtcdClient::new(access, Duration::from_secs(10));
            client.status().await.is_ok()
        };
        // This address is not in the certificate. The name is verified against the address that accepts the connection.
        let mut access = there.for_url("https://127.0.0.9:1").unwrap();
        assert!(!answers(&access).await);
        access.fallback = Some(there.authority().to_owned());
        assert!(answers(&access).await);
        let sources: [SocketAddr; 2] = ["127.0.0.10:0", "[::1]:0"].map(|it| it.parse().unwrap());
        let (stream, _) = connect_with_fallback(&access.from(sources)).await.unwrap();
        assert_eq!(stream.local_addr().unwrap().ip(), sources[0].ip());
    }

    #[test]
    fn strips_the_port_and_brackets() {
        for (authority, host) in [
            ("10.0.0.1:2379", "10.0.0.1"),
            ("[2001:db8::1]:2379", "2001:db8::1"),
            ("etcd-1.example:2379", "etcd-1.example"),
        ] {
            assert_eq!(host_of(authority), host);
        }
    }
}
