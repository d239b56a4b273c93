//! Serves the fake coordinator with mutual TLS, and issues the certificates for it.

use super::Fake;
use quorate_pki::{Ca, Identity, Leaf, Name, Role, TlsMaterial, Usage, mutual_server_config};
use quorate_proto::v1::operator_server::OperatorServer;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use std::time::{Duration, SystemTime};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;

const DAY: Duration = Duration::from_secs(86_400);

pub fn new_ca(name: &str) -> Ca {
    Ca::create(name, DAY * 365, SystemTime::now() - DAY * 30).unwrap()
}

pub fn leaf(role: Role, id: &str) -> Leaf {
    Leaf {
        common_name: id.to_owned(),
        organization: Vec::new(),
        names: Vec::new(),
        uri: Some(Identity::new(role, id).unwrap().to_uri()),
        usage: Usage::Client,
        validity: DAY,
    }
}

fn server_leaf(address: &str) -> Leaf {
    Leaf {
        names: vec![Name::parse(address).unwrap()],
        usage: Usage::Server,
        ..leaf(Role::Coordinator, "main")
    }
}

/// Listens on 127.0.0.1 with a certificate for `name`.
pub async fn listen(ca: &Ca, name: &str, crl: Option<&str>, fake: Arc<Fake>) -> SocketAddr {
    let pair = ca.issue(&server_leaf(name), SystemTime::now()).unwrap();
    let material = TlsMaterial {
        cert_chain_pem: pair.issued.cert_pem,
        key_pem: pair.key_pem,
        ca_bundle_pem: ca.cert_pem().to_owned(),
    };
    let config = mutual_server_config(&material, crl).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, receiver) = mpsc::channel(8);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            let sender = sender.clone();
            tokio::spawn(async move {
                if let Ok(mut stream) = handshake.await {
                    // tonic accepts a pipe, but not a TLS stream without its own TLS feature.
                    let (mut near, far) = tokio::io::duplex(64 * 1024);
                    let _ = sender.send(io::Result::Ok(far)).await;
                    let _ = tokio::io::copy_bidirectional(&mut stream, &mut near).await;
                }
            });
        }
    });
    let service = OperatorServer::from_arc(fake);
    tokio::spawn(
        Server::builder()
            .add_service(service)
            .serve_with_incoming(ReceiverStream::new(receiver)),
    );
    address
}
