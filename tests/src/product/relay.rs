//! A proxy between the agents and the coordinator that holds certificates for both sides. It delivers every order three
//! times, reorders some and replays old ones, and drops or duplicates results. An agent must always return the same
//! result for an order.

mod proxy;

use crate::lab::{Host, Lab, each};
use crate::product::Fleet;
use anyhow::{Context, Result, ensure};
use proxy::{Proxy, Recorder};
use quorate_pki::{Ca, Leaf, Name, TlsMaterial, Usage};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::agent_server::AgentServer;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;

const CA: &str = "/var/lib/quorate/ca/ca";
const IDENTITY: &str = "/var/lib/quorate-agent/identity";
const COORDINATORS: u16 = 7443;
const FIRST_PORT: u16 = 7500;
const DAY: Duration = Duration::from_secs(24 * 3600);
const BUFFER: usize = 64 * 1024;
/// The accept queue's length.
const READY: usize = 16;

/// Runs until it is dropped.
pub struct Relay {
    recorder: Arc<Recorder>,
    _runtime: Runtime,
}

impl Relay {
    /// Starts the relay and redirects all nodes to it.
    pub fn between(fleet: &Fleet) -> Result<Self> {
        let config = server_config(fleet)?;
        let recorder = Arc::new(Recorder::default());
        let upstream = SocketAddr::from((fleet.coordinator.ip(), COORDINATORS));
        let mut proxies = Vec::new();
        for node in &fleet.nodes {
            let proxy = Proxy {
                tls: client_config(node)?,
                upstream,
                recorder: Arc::clone(&recorder),
            };
            proxies.push((port_of(node), proxy));
        }
        let runtime = fleet.lab.beside_hosts(|| open(proxies, &config))??;
        let relay = Relay {
            recorder,
            _runtime: runtime,
        };
        redirect(fleet, |node| format!("{}:{}", Lab::GATEWAY, port_of(node)))?;
        Ok(relay)
    }

    pub fn finish(self, fleet: &Fleet) -> Result<String> {
        let address = format!("{}:{COORDINATORS}", fleet.coordinator.ip());
        redirect(fleet, |_| address.clone())?;
        let counts = self.recorder.verify()?;
        ensure!(
            counts.orders > 0 && counts.late > 0 && counts.lost > 0,
            "nothing was mangled: {counts:?}"
        );
        Ok(format!(
            "{} orders tripled, {} swapped, {} replayed, {} results lost; all results were consistent",
            counts.orders, counts.swapped, counts.late, counts.lost
        ))
    }
}

/// A TLS configuration that the coordinator accepts as this node's.
fn client_config(node: &Host) -> Result<Arc<ClientConfig>> {
    let read = |file: &str| node.read_text(&format!("{IDENTITY}/{file}"));
    let material = TlsMaterial {
        cert_chain_pem: read("cert.pem")?,
        key_pem: read("key.pem")?.into(),
        ca_bundle_pem: read("ca.pem")?,
    };
    Ok(Arc::new(quorate_pki::client_config(&material)?))
}

/// A TLS configuration that agents accept as their coordinator's.
fn server_config(fleet: &Fleet) -> Result<Arc<ServerConfig>> {
    let read = |end: &str| fleet.coordinator.read_text(&format!("{CA}.{end}"));
    let ca = Ca::load(&read("crt")?, &read("key")?)?;
    let leaf = Leaf {
        common_name: "relay".to_owned(),
        organization: Vec::new(),
        names: vec![Name::parse(&Lab::GATEWAY.to_string())?],
        uri: None,
        usage: Usage::Server,
        validity: DAY,
    };
    let issued = ca.issue(&leaf, SystemTime::now())?;
    let material = issued.trusting(ca.cert_pem());
    let config = quorate_pki::mutual_server_config(&material, None)?;
    Ok(Arc::new(config))
}

/// The runtime's threads inherit the calling thread's network namespace.
fn open(proxies: Vec<(u16, Proxy)>, config: &Arc<ServerConfig>) -> Result<Runtime> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    for (port, proxy) in proxies {
        let listener = runtime.block_on(TcpListener::bind((Lab::GATEWAY, port)));
        let listener = listener.with_context(|| format!("port {port} of the relay"))?;
        let service = AgentServer::new(proxy)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let connections = accept(&runtime, listener, Arc::clone(config));
        let serve = Server::builder().add_service(service);
        runtime.spawn(serve.serve_with_incoming(connections));
    }
    Ok(runtime)
}

fn accept(
    runtime: &Runtime,
    listener: TcpListener,
    config: Arc<ServerConfig>,
) -> ReceiverStream<io::Result<DuplexStream>> {
    let (ready, connections) = mpsc::channel(READY);
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = TlsAcceptor::from(Arc::clone(&config));
            let ready = ready.clone();
            tokio::spawn(async move {
                let Ok(mut stream) = acceptor.accept(stream).await else {
                    return;
                };
                let (near, mut far) = duplex(BUFFER);
                if ready.send(Ok(near)).await.is_ok() {
                    // An error ends the connection just as a close does.
                    let _ = copy_bidirectional(&mut stream, &mut far).await;
                }
            });
        }
    });
    ReceiverStream::new(connections)
}

/// Each node gets its own port, so that the relay can forward with that node's identity.
fn port_of(node: &Host) -> u16 {
    FIRST_PORT + u16::from(node.ip().octets()[3])
}

/// Redirects each node to its address, and waits until all are connected.
fn redirect(fleet: &Fleet, to: impl Fn(&Host) -> String + Sync) -> Result<()> {
    each(&fleet.nodes, |node| {
        node.ok(["quorate-agent", "coordinator", &to(node)])
            .map(drop)
    })?;
    fleet.wait_none_lost()
}
