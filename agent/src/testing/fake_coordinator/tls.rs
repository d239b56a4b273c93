//! Accepts TLS connections for a test server.

use rustls::ServerConfig;
use std::io;
use std::sync::Arc;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;

/// Each connection is relayed through a pipe, because tonic serves a TLS stream only with its own TLS feature.
pub fn accept(
    listener: TcpListener,
    config: ServerConfig,
) -> ReceiverStream<io::Result<DuplexStream>> {
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let (sender, connections) = mpsc::channel(16);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            let sender = sender.clone();
            tokio::spawn(async move {
                if let Ok(mut tls) = acceptor.accept(tcp).await {
                    let (mut relay, served) = duplex(64 * 1024);
                    let _ = sender.send(Ok(served)).await;
                    let _ = copy_bidirectional(&mut tls, &mut relay).await;
                }
            });
        }
    });
    ReceiverStream::new(connections)
}
