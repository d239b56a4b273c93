//! Between agents and coordinator, with certificates of both: on the wire every order comes three times, some come after later ones, and
//! long finished ones come again; results are lost, or come twice. What an agent says of an order has to be the same each time.

mod desk;

use super::scene::Scene;
use crate::lab::{Host, Lab};
use crate::product::Fleet;
use anyhow::{Context, Result, bail, ensure};
use desk::{Desk, Post};
use quorate_agent::identity::AgentIdentity;
use quorate_agent::link::dial::Dialer;
use quorate_agent::paths::Paths;
use quorate_pki::{Authority, Hot, Leaf, Name, TlsMaterial, Usage};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::agent_server::AgentServer;
use rustls::ServerConfig;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;

const CA: &str = "/var/lib/quorate/ca/ca";
const COORDINATORS: u16 = 7443;
/// One for each node from here on, so that each goes on under its own name.
const FIRST_PORT: u16 = 7500;
const DAY: Duration = Duration::from_secs(24 * 3600);
const BUFFER: usize = 64 * 1024;
/// Connections that wait to be served.
const READY: usize = 16;

/// Runs until it is dropped.
pub struct Relay {
    post: Arc<Post>,
    _runtime: Runtime,
}

impl Relay {
    /// All nodes are led to it.
    pub fn between(scene: &Scene) -> Result<Self> {
        let fleet = &scene.fleet;
        let config = server_config(fleet)?;
        let post = Arc::new(Post::default());
        let upstream = format!("{}:{COORDINATORS}", fleet.coordinator.ip());
        let mut desks = Vec::new();
        for (port, node) in (FIRST_PORT..).zip(&fleet.nodes) {
            let identity = AgentIdentity::load(&Paths::under(node.disk()));
            let identity = identity.map_err(|problem| anyhow::anyhow!("{node}: {problem}"))?;
            let material = identity.context("a node without identity")?.material;
            let dialer = Dialer::new(Arc::new(Hot::new(material)));
            desks.push((port, Desk::new(dialer, upstream.clone(), Arc::clone(&post))));
        }
        let runtime = fleet.lab.beside_hosts(|| open(desks, &config))??;
        let relay = Relay {
            post,
            _runtime: runtime,
        };
        lead(fleet, |at| (Lab::GATEWAY.to_string(), FIRST_PORT + at))?;
        Ok(relay)
    }

    pub fn finish(self, scene: &Scene) -> Result<String> {
        let address = scene.fleet.coordinator.ip().to_string();
        lead(&scene.fleet, |_| (address.clone(), COORDINATORS))?;
        let counts = self.post.judge()?;
        ensure!(
            counts.orders > 0 && counts.late > 0 && counts.lost > 0,
            "nothing was mangled: {counts:?}"
        );
        Ok(format!(
            "{} orders thrice, {} swapped, {} long after, {} results lost; all answered alike",
            counts.orders, counts.swapped, counts.late, counts.lost
        ))
    }
}

/// The coordinator's own.
pub fn authority(fleet: &Fleet) -> Result<Authority> {
    let read = |end: &str| fleet.coordinator.read_text(&format!("{CA}.{end}"));
    Ok(Authority::load(&read("crt")?, &read("key")?)?)
}

/// What agents take for their coordinator.
fn server_config(fleet: &Fleet) -> Result<Arc<ServerConfig>> {
    let authority = authority(fleet)?;
    let leaf = Leaf {
        common_name: "relay".to_owned(),
        organization: Vec::new(),
        names: vec![Name::parse(&Lab::GATEWAY.to_string())?],
        uri: None,
        usage: Usage::Server,
        validity: DAY,
    };
    let issued = authority.issue(&leaf, SystemTime::now())?;
    let material = TlsMaterial {
        cert_chain_pem: issued.issued.cert_pem,
        key_pem: issued.key_pem,
        ca_bundle_pem: authority.cert_pem().to_owned(),
    };
    let config = quorate_pki::mutual_server_config(&material, None)?;
    Ok(Arc::new(config))
}

/// In the network of the thread that calls it, as are all threads of the runtime.
fn open(desks: Vec<(u16, Desk)>, config: &Arc<ServerConfig>) -> Result<Runtime> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    for (port, desk) in desks {
        let listener = runtime.block_on(TcpListener::bind((Lab::GATEWAY, port)));
        let listener = listener.with_context(|| format!("port {port} of the relay"))?;
        let service = AgentServer::new(desk)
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
            let (acceptor, ready) = (TlsAcceptor::from(Arc::clone(&config)), ready.clone());
            tokio::spawn(async move {
                let Ok(mut stream) = acceptor.accept(stream).await else {
                    return;
                };
                let (near, mut far) = duplex(BUFFER);
                if ready.send(Ok(near)).await.is_ok() {
                    // An error is the end of this connection, as a close is.
                    let _ = copy_bidirectional(&mut stream, &mut far).await;
                }
            });
        }
    });
    ReceiverStream::new(connections)
}

/// Each node, by its place in the fleet, to an address; returns once all are there.
fn lead(fleet: &Fleet, to: impl Fn(u16) -> (String, u16) + Sync) -> Result<()> {
    let led = |(at, node): (u16, &Host)| {
        let (host, port) = to(at);
        let address = format!("{host}:{port}");
        node.ok(["quorate-agent", "coordinator", &address])
            .map(drop)
    };
    thread::scope(|scope| {
        let tasks: Vec<_> = (0..)
            .zip(&fleet.nodes)
            .map(|one| scope.spawn(move || led(one)))
            .collect();
        tasks
            .into_iter()
            .try_for_each(|task| task.join().unwrap_or_else(|_| bail!("leading panicked")))
    })?;
    fleet.wait_none_lost()
}
