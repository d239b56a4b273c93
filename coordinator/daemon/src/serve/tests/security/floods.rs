//! Tests that oversized, slow and endless requests are limited and do not block other clients.

use crate::testing::*;
use quorate_pki::pinned_client_config;
use quorate_proto::limits::{MAX_ENROLL_BYTES, MAX_MESSAGE_BYTES};
use quorate_proto::v1::*;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::Code;
use tonic::metadata::MetadataValue;

/// More connections than one client needs, and far fewer than the limits.
const MANY: usize = 200;

async fn is_served(env: &TestEnv) -> bool {
    let mut admin = env.as_admin().await;
    let answer = timeout(TIMEOUT / 2, list_nodes(&mut admin)).await;
    matches!(answer, Ok(Ok(_)))
}

#[tokio::test]
async fn idle_and_trickling_connections_block_nobody() {
    let env = TestEnv::new().await;
    let mut slow = Vec::new();
    for address in [env.daemon.session_address, env.daemon.enroll_address] {
        for at in 0..MANY {
            // Send the header of a handshake record, but never its body.
            let start: &[u8] = &[0x16, 0x03, 0x01, 0x40, 0x00, 0x01];
            slow.push(sent_to(address, if at % 2 == 0 { start } else { &[] }).await);
        }
    }
    assert!(is_served(&env).await);
    env.node("n2").await;
    // Trickling bytes does not extend the handshake timeout.
    let mut dripping = slow.swap_remove(0);
    let drip = async {
        while dripping.write_all(&[0]).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(Duration::from_secs(15), drip)
        .await
        .expect("it is closed");
    for mut stream in slow {
        let ended = timeout(TIMEOUT, stream.read(&mut [0; 16]))
            .await
            .expect("it is closed");
        // The server sends at most an alert before closing.
        assert!(ended.is_err() || ended.is_ok_and(|read| read <= 16));
    }
}

/// An enrollment connection that sends no HTTP/2 preface, or only part of it, is closed after half a minute.
#[tokio::test]
async fn an_idle_enrollment_connection_is_closed() {
    let env = TestEnv::new().await;
    let pin = env.token("").await.pin;
    let mut ends = tokio::task::JoinSet::new();
    for said in [
        &b""[..],
        b"PRI * HTTP/2.0\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0",
    ] {
        let config = pinned_client_config(&pin).unwrap();
        let mut stream = tls(env.daemon.enroll_address, config).await.unwrap();
        stream.write_all(said).await.unwrap();
        stream.flush().await.unwrap();
        ends.spawn(async move {
            // Read the server's settings and pings without answering.
            let end = async {
                while matches!(stream.read(&mut [0; 1024]).await, Ok(read) if read > 0) {}
            };
            timeout(Duration::from_secs(45), end).await.is_ok()
        });
    }
    assert!(is_served(&env).await);
    // The enrollment listener runs on this runtime, so its timeouts follow the paused clock.
    tokio::time::pause();
    assert_eq!(ends.join_all().await, [true; 3]);
}

#[tokio::test]
async fn oversized_messages_are_rejected() {
    let env = TestEnv::new().await;
    let mut admin = env.as_admin().await;
    let plan = PlanRequest {
        file: "x".repeat(MAX_MESSAGE_BYTES),
        ..PlanRequest::default()
    };
    let refused = admin.plan(plan).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    list_nodes(&mut admin).await.unwrap();

    let node = env.node("n1").await;
    let mut session = node.session().await;
    let report = NodeReport {
        host: Some(HostFacts {
            os: "x".repeat(MAX_MESSAGE_BYTES),
            ..HostFacts::default()
        }),
        ..NodeReport::default()
    };
    session.report(report).await;
    assert_eq!(
        session.next().await,
        None,
        "the session ends and the report is dropped"
    );
    assert!(env.listed("n1").await.host.is_none());

    let token = env.token("n2").await;
    let key = quorate_pki::KeyRequest::generate().unwrap();
    let mut request = enroll_request(&token, "n2", &key);
    request.machine_id = "m".repeat(MAX_ENROLL_BYTES);
    let refused = env.enroll(&token, request).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    env.enroll_as(&token, "n2").await.unwrap();
}

#[tokio::test]
async fn headers_are_bounded() {
    let env = TestEnv::new().await;
    let mut client = env.as_admin().await;
    let mut request = tonic::Request::new(ListNodesRequest::default());
    let long = MetadataValue::try_from("x".repeat(64 * 1024)).unwrap();
    request.metadata_mut().insert("x-long", long);
    let answer = timeout(TIMEOUT, client.list_nodes(request)).await;
    assert!(answer.expect("an answer").is_err());
    assert!(is_served(&env).await);
}

#[tokio::test]
async fn idle_streams_do_not_block_other_clients() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let other = env.node("n2").await;
    // Open the maximum number of streams, each a session that never sends a hello.
    let client = node.client().await.unwrap();
    let mut open = tokio::task::JoinSet::new();
    for _ in 0..64 {
        let mut client = client.clone();
        let silent = tokio_stream::pending::<AgentMessage>();
        open.spawn(async move { client.session(silent).await?.into_inner().message().await });
    }
    let session = other.session().await;
    assert!(is_served(&env).await);
    session
        .send(FromAgent::Heartbeat(Heartbeat::default()))
        .await;
    assert!(env.listed("n2").await.connected);
    // Silent sessions are closed.
    assert!(open.try_join_next().is_none(), "they were open meanwhile");
    let ended = timeout(Duration::from_secs(15), open.join_all()).await;
    for first in ended.expect("an end") {
        let goodbye = first.ok().flatten().and_then(|message| message.message);
        assert!(matches!(goodbye, Some(ToAgent::Goodbye(_))));
    }
    assert!(!env.listed("n1").await.connected);
}

#[tokio::test]
async fn metrics_are_served_past_slow_readers() {
    let env = TestEnv::new().await;
    let address: SocketAddr = env.daemon.metrics_address.unwrap();
    let mut slow = Vec::new();
    for _ in 0..15 {
        slow.push(sent_to(address, b"GET /met").await);
    }
    let answer = super::super::metrics::get(&env, "/healthz").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    for stream in slow {
        // The header timeout is five seconds.
        rest(stream).await;
    }
}
