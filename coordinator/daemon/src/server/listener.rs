//! Accepts TLS connections. Each handshake runs in its own task, with the current TLS configuration, so a slow one blocks no other.
//!
//! All agents may reconnect at once. Only as many are queued as can be served before they time out; the others are rejected before any
//! cryptography runs. Operators have their own queue, limits and threads.

use super::connection::Connection;
use super::limits::{Limiter, Limits, PER_NODE, Permit};
use super::throttle::Throttle;
use quorate_access::auth::source;
use quorate_pki::OPERATOR;
use quorate_proto::v1::Problem;
use quorate_system::instruments::{self, GaugeGuard, INSTRUMENTS};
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
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Operators are few, so two concurrent handshakes are enough.
const OPERATOR_HANDSHAKES: usize = 2;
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
        let silent = Limiter::new(limits.silent);
        let open = Limiter::new(limits.connections);
        let acceptor = Arc::new(ConnectionAcceptor::new(limits, config, operators, ready));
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
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let from = source(address.ip());
            let permits = silent.try_acquire(from).zip(open.try_acquire(from));
            let Some((silent, permit)) = permits else {
                reject(stream, address);
                continue;
            };
            tokio::spawn(Arc::clone(&acceptor).read_hello(stream, address, silent, permit));
        }
    });
    connections
}

struct ConnectionAcceptor<C> {
    config: C,
    agents: Lane,
    operators: Lane,
    nodes: Limiter<String>,
    ready: mpsc::Sender<Connection>,
}

struct Lane {
    waiting: Limiter<IpAddr>,
    throttle: Throttle,
    runtime: Handle,
}

/// A client that has sent its ClientHello, with its permits.
struct PendingHandshake {
    hello: Accepted,
    /// Detached from any runtime, so that it can move to the runtime of its lane.
    socket: std::net::TcpStream,
    address: SocketAddr,
    begun: Instant,
    permit: Permit<IpAddr>,
    waiting: (Permit<IpAddr>, GaugeGuard),
}

impl<C: Fn() -> Arc<ServerConfig> + Send + Sync + 'static> ConnectionAcceptor<C> {
    fn new(limits: Limits, config: C, operators: Handle, ready: mpsc::Sender<Connection>) -> Self {
        let agents = Handle::current();
        ConnectionAcceptor {
            config,
            nodes: Limiter::new(PER_NODE),
            ready,
            agents: Lane {
                waiting: Limiter::new(limits.waiting),
                // The throttle has two queues with this many permits each.
                throttle: Throttle::new(agents.metrics().num_workers().div_ceil(2)),
                runtime: agents,
            },
            operators: Lane {
                waiting: Limiter::new(limits.operators),
                throttle: Throttle::new(OPERATOR_HANDSHAKES),
                runtime: operators,
            },
        }
    }

    async fn read_hello(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        silent: Permit<IpAddr>,
        permit: Permit<IpAddr>,
    ) -> Option<()> {
        let begun = Instant::now();
        let underway = instruments::handshake();
        // Messages are small and latency matters.
        let _ = stream.set_nodelay(true);
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream);
        let hello = check_outcome(timeout_at(begun + HELLO_TIMEOUT, hello).await, address)?;
        let lane = self.lane(&hello.client_hello());
        let waiting = lane.waiting.try_acquire(source(address.ip()));
        drop(silent);
        let Some(waiting) = waiting else {
            reject(hello.io, address);
            return None;
        };
        let pending = PendingHandshake {
            hello: hello.accepted,
            socket: hello.io.into_std().ok()?,
            address,
            begun,
            permit,
            waiting: (waiting, underway),
        };
        lane.runtime.spawn(Arc::clone(&self).handshake(pending));
        Some(())
    }

    async fn handshake(self: Arc<Self>, pending: PendingHandshake) -> Option<()> {
        let lane = self.lane(&pending.hello.client_hello());
        let address = pending.address;
        let handshake = async {
            let stream = TcpStream::from_std(pending.socket)?;
            let hello = StartHandshake::from_parts(pending.hello, stream);
            hello.into_stream((self.config)()).await
        };
        let handshake = lane.throttle.run(handshake);
        let outcome = timeout_at(pending.begun + HANDSHAKE_TIMEOUT, handshake).await;
        drop(pending.waiting);
        let stream = check_outcome(outcome, address)?;
        let connection = Connection::new(stream, address, pending.permit, &self.nodes);
        let log = |problem: &Problem| {
            tracing::info!(%address, %problem, "closed a connection after its handshake");
        };
        let connection = connection.inspect_err(log).ok()?;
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

fn check_outcome<T, E>(outcome: Result<Result<T, Error>, E>, address: SocketAddr) -> Option<T> {
    match outcome {
        Ok(Ok(value)) => Some(value),
        Ok(Err(error)) => {
            INSTRUMENTS.refused("failed");
            tracing::info!(%address, %error, "handshake refused");
            None
        }
        Err(_) => {
            INSTRUMENTS.refused("late");
            tracing::info!(%address, "handshake timed out");
            None
        }
    }
}

/// The alert fits into an empty socket buffer. A client that misses it retries as after any failed connection.
fn reject(stream: TcpStream, address: SocketAddr) {
    INSTRUMENTS.refused("busy");
    let _ = stream.into_std().and_then(|mut it| it.write(&BUSY));
    tracing::debug!(%address, "rejected a connection: too many connections or handshakes");
}
