//! Clients that start a TLS handshake and stall: how soon the coordinator closes them, and the order latency meanwhile.

use super::figures;
use super::orders::{ORDERS, Signer};
use super::report::{Report, Subject};
use super::samples::Latency;
use super::size::Setup;
use anyhow::{Context, Result};
use quorate_pki::{TlsMaterial, client_config};
use rustls::ClientConnection;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CLIENTS: usize = 8_000;
/// The clients use several source addresses, because the coordinator also limits connections per address.
const ADDRESSES: usize = 8;
/// A connection that is open for longer counts as leaked.
const LIMIT: Duration = Duration::from_secs(60);
/// The pause between orders, which gives enough samples without adding load.
const ORDER_EVERY: Duration = Duration::from_millis(10);

pub fn measure(report: &mut Report, setup: &Setup) -> Result<()> {
    let coordinator = &setup.fleet.coordinator;
    let address: SocketAddr = coordinator.address.parse()?;
    let hello = hello(&coordinator.access()?)?;
    let signer = Signer::new(&setup.fleet)?;
    let crowd = setup.fleet.crowd()?.handle().clone();
    let (before, meanwhile, longest) = setup.fleet.block_on(async move {
        let mut before = Vec::new();
        for _ in 0..ORDERS {
            before.push(signer.sign().await?);
            sleep(ORDER_EVERY).await;
        }
        let clients = crowd.spawn(open_stalled(address, hello));
        let mut meanwhile = Vec::new();
        while !clients.is_finished() {
            meanwhile.push(signer.sign().await?);
            sleep(ORDER_EVERY).await;
        }
        anyhow::Ok((before, meanwhile, clients.await??))
    })??;
    let (agents, subject) = (setup.agents(), Subject::Quorate);
    report.one(&figures::SLOW, agents, subject, longest.as_secs_f64())?;
    let p99 = |took: Vec<Duration>| Latency::of(took).map(|it| it.p99.as_secs_f64());
    let p99s = p99(before).zip(p99(meanwhile.clone()));
    let (before, now) = p99s.context("no order was measured")?;
    report.times(&figures::SLOW_ORDER, agents, subject, meanwhile)?;
    report.one(&figures::SLOW_SHARE, agents, subject, now / before)
}

/// The bytes of an agent's ClientHello.
fn hello(material: &TlsMaterial) -> Result<Vec<u8>> {
    let mut config = client_config(material)?;
    // Without the operator ALPN protocol, which has a separate queue.
    config.alpn_protocols = vec![b"h2".to_vec()];
    let mut client = ClientConnection::new(Arc::new(config), "localhost".try_into()?)?;
    let mut sent = Vec::new();
    client.write_tls(&mut sent)?;
    Ok(sent)
}

/// Opens all connections, waits until the coordinator has closed them, and returns the longest lifetime.
async fn open_stalled(address: SocketAddr, hello: Vec<u8>) -> Result<Duration> {
    let mut open = JoinSet::new();
    for number in 0..CLIENTS {
        let socket = TcpSocket::new_v4()?;
        let host = u8::try_from(number % ADDRESSES)? + 2;
        socket.bind((Ipv4Addr::new(127, 0, 0, host), 0).into())?;
        let mut stream = socket.connect(address).await?;
        // A client sends none, half or all of the ClientHello.
        let sent = hello.len() * (number % 3) / 2;
        // Fails if the coordinator has already closed the connection.
        let _ = stream.write_all(&hello[..sent]).await;
        open.spawn(time_until_closed(stream));
    }
    let mut longest = Duration::ZERO;
    while let Some(stayed) = open.join_next().await {
        longest = longest.max(stayed??);
    }
    Ok(longest)
}

async fn time_until_closed(mut stream: TcpStream) -> Result<Duration> {
    let begun = Instant::now();
    // Discard what the coordinator sends. An error also means that the connection is closed.
    let closed =
        async { while matches!(stream.read(&mut [0; 512]).await, Ok(read) if read > 0) {} };
    let ended = timeout(LIMIT, closed).await;
    ended.context("a half-open handshake is left open")?;
    Ok(begun.elapsed())
}
