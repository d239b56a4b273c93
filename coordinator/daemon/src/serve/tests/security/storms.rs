//! Tests of reconnect storms: which connections are accepted or rejected, and that other clients are not delayed.

use crate::server::limits::{Bound, Limits, PER_NODE};
use crate::server::{bind, listener};
use crate::testing::*;
use quorate_pki::{OPERATOR, TlsMaterial, client_config};
use rustls::{AlertDescription, ClientConfig, ClientConnection, Error as TlsError};
use rustls_pki_types::ServerName;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::sync::{CancellationToken, DropGuard};

const GENEROUS: Limits = Limits {
    silent: Bound::new(50, 50),
    waiting: Bound::new(50, 50),
    operators: Bound::new(50, 50),
    connections: Bound::new(50, 50),
};

/// A separate listener that accepts connections and keeps them open.
struct TestAcceptor {
    /// The number of handshakes that the server has completed, and whose permits are released.
    accepted: watch::Receiver<usize>,
    address: SocketAddr,
    _open: DropGuard,
}

fn acceptor(env: &TestEnv, limits: Limits) -> TestAcceptor {
    let listening = bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = listening.local_addr().unwrap();
    let stop = CancellationToken::new();
    let auth = Arc::clone(&env.daemon.parts.auth);
    let config = move || auth.mutual_config();
    let mut incoming = listener::accept(listening, config, limits, Handle::current(), stop.clone());
    let (count, accepted) = watch::channel(0);
    tokio::spawn(async move {
        let mut kept = Vec::new();
        while let Some(connection) = incoming.recv().await {
            kept.push(connection);
            count.send_replace(kept.len());
        }
    });
    TestAcceptor {
        address,
        accepted,
        _open: stop.drop_guard(),
    }
}

impl TestAcceptor {
    async fn connect(&self, material: &TlsMaterial) -> Result<(), TlsError> {
        handshake(TcpStream::connect(self.address).await.unwrap(), material).await
    }

    async fn until_accepted(&self, count: usize) {
        until(async || *self.accepted.borrow() == count).await;
    }
}

fn name() -> ServerName<'static> {
    ServerName::try_from("localhost").unwrap()
}

/// The bytes of a ClientHello.
fn hello(config: ClientConfig) -> Vec<u8> {
    let mut client = ClientConnection::new(Arc::new(config), name()).unwrap();
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).unwrap();
    bytes
}

/// Sends a ClientHello, reads the reply, and then stalls.
async fn stalled_handshake(address: SocketAddr, material: &TlsMaterial) -> TcpStream {
    let mut stream = sent_to(address, &hello(client_config(material).unwrap())).await;
    let answered = timeout(TIMEOUT, stream.read(&mut [0; 16])).await.unwrap();
    assert!(answered.unwrap() > 7, "an answer, and no alert");
    stream
}

async fn handshake(stream: TcpStream, material: &TlsMaterial) -> Result<(), TlsError> {
    let connector = TlsConnector::from(Arc::new(client_config(material).unwrap()));
    let shaken = timeout(TIMEOUT, connector.connect(name(), stream)).await;
    let Err(error) = shaken.expect("not held up") else {
        return Ok(());
    };
    let inner = error.into_inner().expect("an error of TLS");
    Err(*inner.downcast::<TlsError>().expect("an error of TLS"))
}

#[tokio::test]
async fn an_address_over_its_limit_is_rejected_and_others_are_not() {
    let env = TestEnv::new().await;
    let limits = Limits {
        silent: Bound::new(5, 3),
        ..GENEROUS
    };
    let acceptor = acceptor(&env, limits);
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(TcpStream::connect(acceptor.address).await.unwrap());
    }
    let said = rest(sent_to(acceptor.address, b"").await).await;
    assert_eq!(
        said,
        [21, 3, 3, 0, 2, 2, 80],
        "the server sends an internal_error alert"
    );
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let other = socket.connect(acceptor.address).await.unwrap();
    assert_eq!(handshake(other, &env.admin).await, Ok(()));
}

#[tokio::test]
async fn agents_and_operators_have_separate_handshake_limits() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let limits = Limits {
        waiting: Bound::new(3, 3),
        operators: Bound::new(1, 1),
        ..GENEROUS
    };
    let acceptor = acceptor(&env, limits);
    assert_eq!(acceptor.connect(&node.material).await, Ok(()));
    acceptor.until_accepted(1).await;
    let mut held = Vec::new();
    for _ in 0..3 {
        held.push(stalled_handshake(acceptor.address, &node.material).await);
    }
    let busy = TlsError::AlertReceived(AlertDescription::InternalError);
    assert_eq!(acceptor.connect(&node.material).await, Err(busy.clone()));
    assert_eq!(acceptor.connect(&env.admin).await, Ok(()));
    acceptor.until_accepted(2).await;
    // A full operator lane rejects operators in the same way.
    let _held = stalled_handshake(acceptor.address, &env.admin).await;
    assert_eq!(acceptor.connect(&env.admin).await, Err(busy));
    held.pop();
    until(async || acceptor.connect(&node.material).await.is_ok()).await;
}

#[tokio::test]
async fn one_agent_cannot_take_all_connections() {
    let env = TestEnv::new().await;
    let greedy = env.node("n1").await;
    let other = env.node("n2").await;
    let acceptor = acceptor(&env, Limits::MUTUAL);
    for _ in 0..PER_NODE.each {
        acceptor.connect(&greedy.material).await.unwrap();
    }
    acceptor.until_accepted(PER_NODE.each).await;
    let config = client_config(&greedy.material).unwrap();
    let mut stream = tls(acceptor.address, config).await.unwrap();
    let read = timeout(TIMEOUT, stream.read_u8()).await;
    assert!(read.expect("closed").is_err());
    acceptor.connect(&other.material).await.unwrap();
    acceptor.until_accepted(PER_NODE.each + 1).await;
}

/// Agents do not offer the operator ALPN protocol, so operators never queue behind them.
#[tokio::test]
async fn only_operators_offer_the_operator_protocol() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let names = |material| client_config(material).unwrap().alpn_protocols;
    assert_eq!(names(&node.material), [b"h2".to_vec()]);
    assert_eq!(names(&env.admin), [b"h2".to_vec(), OPERATOR.to_vec()]);
    // The protocol grants no permissions.
    let mut config = client_config(&node.material).unwrap();
    config.alpn_protocols.push(OPERATOR.to_vec());
    let channel = dial(env.daemon.session_address, config).await.unwrap();
    let mut claims = quorate_proto::v1::operator_client::OperatorClient::new(channel);
    let refused = list_nodes(&mut claims).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::PermissionDenied);
}

/// Handshakes that stall at three different points are all closed, and heartbeats are answered in the meantime.
#[tokio::test]
async fn half_open_handshakes_are_closed_in_time() {
    const EACH: usize = 150;
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let mut session = node.session().await;
    let hello = hello(client_config(&node.material).unwrap());
    let begun = Instant::now();
    let mut ends = tokio::task::JoinSet::new();
    for said in [&hello[..0], &hello[..20], &hello[..]] {
        for _ in 0..EACH {
            let mut stream = sent_to(env.daemon.session_address, said).await;
            ends.spawn(async move {
                while matches!(stream.read(&mut [0; 4096]).await, Ok(read) if read > 0) {}
            });
        }
    }
    while !ends.is_empty() {
        let heard = timeout(Duration::from_secs(2), session.assert_heard()).await;
        heard.expect("answered in time");
        while let Ok(Some(ended)) = timeout(Duration::from_millis(200), ends.join_next()).await {
            ended.unwrap();
        }
        // The timeout is nine seconds; allow more on a busy machine.
        let passed = begun.elapsed();
        assert!(passed < Duration::from_secs(15), "{} open", ends.len());
    }
}

/// The agent's queue fills up, and messages to other agents are still delivered.
#[tokio::test]
async fn an_agent_that_never_reads_fills_only_its_own_queue() {
    use quorate_proto::v1::{CoordinatorMessage, Delivery, Order};
    let order = |id: &str| {
        CoordinatorMessage::from(ToAgent::Delivery(Box::new(Delivery {
            order: Some(Order {
                id: id.to_owned(),
                operation: "x".repeat(256 * 1024),
                ..Order::default()
            }),
            sealed: Vec::new(),
        })))
    };
    let env = TestEnv::new().await;
    let deaf = env.node("deaf").await;
    let other = env.node("other").await;
    let _unread = deaf.session().await;
    let mut read = other.session().await;
    let sessions = &env.daemon.parts.sessions;
    let mut taken = 0;
    let mut refused = 0;
    for sent in 0..400 {
        match sessions.send("deaf", order("o")) {
            Ok(()) => taken += 1,
            Err(_) => refused += 1,
        }
        let id = format!("o{sent}");
        sessions.send("other", order(&id)).unwrap();
        let Some(ToAgent::Delivery(delivery)) = read.next().await else {
            panic!("nothing was delivered");
        };
        assert_eq!(delivery.order.map(|order| order.id), Some(id));
    }
    // The queue, plus the 256 KiB messages that fit into both sides' windows and buffers.
    assert!(taken <= 64 + 32, "{taken} were taken");
    assert!(refused >= 300, "{refused} were refused");
    assert!(env.listed("other").await.connected);
}
