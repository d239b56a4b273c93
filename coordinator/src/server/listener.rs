//! Accepts TLS connections. Each handshake runs in its own task, with the current TLS configuration, so a slow one blocks no other.
//!
//! All agents may reconnect at once. Only as many are queued as can be served before they time out; the others are rejected before any
//! cryptography runs. Operators have their own queue, limits and threads.

use super::connection::Connection;
use super::gate::{Gate, Limits, OF_A_NODE, Pass};
use super::turns::Turns;
use crate::authority::source;
use crate::meters::{self, METERS, Open};
use quorate_pki::OPERATOR;
use rustls::ServerConfig;
use rustls::server::{Accepted, Acceptor, ClientHello};
use std::io::{Error, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::StartHandshake;
use tokio_util::sync::CancellationToken;

/// A client sends its ClientHello immediately. One or two lost packets delay it by a second.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Includes the time in the queue. Clients give up after ten seconds, so a later handshake would be wasted.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(9);
/// The capacity of the queue of established connections.
const READY: usize = 256;
/// The listen backlog is large because all agents may reconnect at once.
const BACKLOG: u32 = 4096;
/// The backoff after a persistent accept error, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Operators are few, so two concurrent handshakes are enough.
const OPERATORS_AT_ONCE: usize = 2;
/// A fatal `internal_error` TLS alert, which tells the client to retry. It is sent in plain text, like everything before the ServerHello.
const BUSY: [u8; 7] = [21, 3, 3, 0, 2, 2, 80];

pub fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Do not let connections of the previous process delay a restart.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Accepts connections until `shutdown`. A failed handshake affects only its own connection.
pub fn accept(
    listener: TcpListener,
    config: impl Fn() -> Arc<ServerConfig> + Send + Sync + 'static,
    limits: Limits,
    operators: Handle,
    shutdown: CancellationToken,
) -> mpsc::Receiver<Connection> {
    let (ready, connections) = mpsc::channel(READY);
    tokio::spawn(async move {
        let silent = Gate::new(limits.silent);
        let open = Gate::new(limits.connections);
        let door = Arc::new(Door::new(limits, config, operators, ready));
        loop {
            // Thousands of connections may be waiting. Yield, so that their tasks do not all run before the next order.
            tokio::task::yield_now().await;
            let accepted = tokio::select! {
                () = shutdown.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            let (stream, address) = match accepted {
                // Treat an IPv4-mapped IPv6 address as IPv4.
                Ok((stream, from)) => (
                    stream,
                    SocketAddr::new(from.ip().to_canonical(), from.port()),
                ),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let from = source(address.ip());
            let passes = silent.enter(from).zip(open.enter(from));
            let Some((silent, pass)) = passes else {
                turn_away(stream, address);
                continue;
            };
            tokio::spawn(Arc::clone(&door).greet(stream, address, silent, pass));
        }
    });
    connections
}

struct Door<C> {
    config: C,
    agents: Lane,
    operators: Lane,
    nodes: Gate<String>,
    ready: mpsc::Sender<Connection>,
}

struct Lane {
    waiting: Gate<IpAddr>,
    turns: Turns,
    runtime: Handle,
}

/// A client that has sent its ClientHello, with its permits.
struct Greeted {
    hello: Accepted,
    /// Detached from any runtime, so that it can move to the runtime of its lane.
    socket: std::net::TcpStream,
    address: SocketAddr,
    begun: Instant,
    pass: Pass<IpAddr>,
    waiting: (Pass<IpAddr>, Open),
}

impl<C: Fn() -> Arc<ServerConfig> + Send + Sync + 'static> Door<C> {
    fn new(limits: Limits, config: C, operators: Handle, ready: mpsc::Sender<Connection>) -> Self {
        let agents = Handle::current();
        Door {
            config,
            nodes: Gate::new(OF_A_NODE),
            ready,
            agents: Lane {
                waiting: Gate::new(limits.waiting),
                // The throttle has two queues with this many permits each.
                turns: Turns::new(agents.metrics().num_workers().div_ceil(2)),
                runtime: agents,
            },
            operators: Lane {
                waiting: Gate::new(limits.operators),
                turns: Turns::new(OPERATORS_AT_ONCE),
                runtime: operators,
            },
        }
    }

    async fn greet(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        silent: Pass<IpAddr>,
        pass: Pass<IpAddr>,
    ) -> Option<()> {
        let (begun, underway) = (Instant::now(), meters::handshake());
        // Messages are small and latency matters.
        let _ = stream.set_nodelay(true);
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream);
        let hello = said(timeout_at(begun + HELLO_TIMEOUT, hello).await, address)?;
        let lane = self.lane(&hello.client_hello());
        let waiting = lane.waiting.enter(source(address.ip()));
        drop(silent);
        let Some(waiting) = waiting else {
            turn_away(hello.io, address);
            return None;
        };
        let greeted = Greeted {
            hello: hello.accepted,
            socket: hello.io.into_std().ok()?,
            address,
            begun,
            pass,
            waiting: (waiting, underway),
        };
        lane.runtime.spawn(Arc::clone(&self).shake_hands(greeted));
        Some(())
    }

    async fn shake_hands(self: Arc<Self>, greeted: Greeted) -> Option<()> {
        let (lane, address) = (self.lane(&greeted.hello.client_hello()), greeted.address);
        let handshake = async {
            let stream = TcpStream::from_std(greeted.socket)?;
            let hello = StartHandshake::from_parts(greeted.hello, stream);
            hello.into_stream((self.config)()).await
        };
        let handshake = lane.turns.run(handshake);
        let shaken = timeout_at(greeted.begun + HANDSHAKE_TIMEOUT, handshake).await;
        drop(greeted.waiting);
        let stream = said(shaken, address)?;
        let connection = Connection::new(stream, address, greeted.pass, &self.nodes)
.inspect_err(|problem| tracing::info!(%address, %problem, "closed a connection after its handshake")).ok()?;
        // Fails when the server has stopped.
        self.ready.send(connection).await.ok()
    }

    /// Chooses the lane by ALPN. The client is not authenticated yet, so this must affect nothing but queueing.
    fn lane(&self, hello: &ClientHello<'_>) -> &Lane {
        let mut protocols = hello.alpn().into_iter().flatten();
        match protocols.any(|name| name == OPERATOR) {
            true => &self.operators,
            false => &self.agents,
        }
    }
}

fn said<T, E>(outcome: Result<Result<T, Error>, E>, address: SocketAddr) -> Option<T> {
    match outcome {
        Ok(Ok(said)) => Some(said),
        Ok(Err(error)) => {
            METERS.refused("failed");
            tracing::info!(%address, %error, "handshake refused");
            None
        }
        Err(_) => {
            METERS.refused("late");
            tracing::info!(%address, "handshake timed out");
            None
        }
    }
}

/// The alert fits into an empty socket buffer. A client that misses it retries as after any failed connection.
fn turn_away(stream: TcpStream, address: SocketAddr) {
    METERS.refused("busy");
    let _ = stream.into_std().and_then(|mut it| it.write(&BUSY));
    tracing::debug!(%address, "rejected a connection: too many connections or handshakes");
}
