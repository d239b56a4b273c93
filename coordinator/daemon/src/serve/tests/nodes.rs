//! Tests of a node's lifecycle, from enrollment to revocation.

use crate::server::operator::OperatorService;
use crate::server::{Caller, Peer};
use crate::testing::*;
use quorate_pki::{Identity, Role, client_config};
use quorate_proto::v1::operator_server::Operator;
use quorate_proto::v1::*;
use std::sync::Arc;
use tonic::Code;

#[tokio::test]
async fn a_session_shows_in_the_list() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    assert!(!env.listed("n1").await.connected);
    let mut session = node.open(&node.id).await;
    let welcome = session.welcome().await;
    assert_eq!(welcome.epoch, env.daemon.parts.epoch.current());
    assert_eq!(welcome.endpoints, ["localhost:7443"]);
    let report = NodeReport {
        sequence: 1,
        unix_ms: quorate_system::clock::unix_ms(),
        host: Some(HostFacts {
            cpus: 3,
            ..HostFacts::default()
        }),
        etcd: Some(EtcdView {
            version: "3.5.24".to_owned(),
            ..EtcdView::default()
        }),
        ..NodeReport::default()
    };
    session.report(report).await;
    until(|| async { env.listed("n1").await.host.is_some() }).await;
    let listed = env.listed("n1").await;
    assert!(listed.connected && listed.last_seen_unix_ms > 0);
    let host = listed.host.unwrap();
    assert_eq!((listed.agent_version.as_str(), host.cpus), ("1.2.3", 3));
    assert_eq!(host.versions["etcd"], "3.5.24");
    assert!(listed.peer_address.starts_with("127.0.0.1:"));

    session.assert_heard().await;

    session.send(FromAgent::Goodbye(Goodbye::default())).await;
    assert_eq!(session.next().await, None);
    until(|| async { !env.listed("n1").await.connected }).await;
}

#[tokio::test]
async fn a_newer_session_ends_the_older_one() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let mut old = node.session().await;
    let mut new = node.session().await;
    assert_eq!(old.next().await, None);
    until(|| async { env.listed("n1").await.connected }).await;
    env.assert_reaches("n1", &mut new).await;
}

#[tokio::test]
async fn a_hello_of_another_node_is_refused() {
    let env = TestEnv::new().await;
    let one = env.node("n1").await;
    let two = env.node("n2").await;
    let mut session = one.open(&two.id).await;
    session.assert_dismissed().await;
    assert!(!env.listed("n1").await.connected && !env.listed("n2").await.connected);
}

#[tokio::test]
async fn a_revocation_completes_if_the_caller_disconnects() {
    let env = TestEnv::new().await;
    let mut session = env.node("n1").await.session().await;
    let mut request = tonic::Request::new(RevokeNodeRequest { name: "n1".into() });
    request.extensions_mut().insert(Peer {
        address: env.daemon.session_address,
        caller: Some(Arc::new(Caller {
            identity: Identity::new(Role::Admin, "alice").unwrap(),
            serial: String::new(),
            issuer: String::new(),
            expires: std::time::SystemTime::now(),
        })),
    });
    let service = OperatorService::new(env.daemon.parts.clone(), Default::default());
    tokio::select! {
        biased;
        _ = service.revoke_node(request) => panic!("the call finished before it was dropped"),
        () = std::future::ready(()) => {}
    }
    assert!(matches!(session.next().await, Some(ToAgent::Goodbye(_))));
}

#[tokio::test]
async fn a_revoked_node_is_disconnected_immediately() {
    for renewed in [false, true] {
        let env = TestEnv::new().await;
        let mut node = env.node("n1").await;
        if renewed {
            node.renew().await.unwrap();
        }
        let mut session = node.session().await;
        let mut client = node.client().await.unwrap();

        env.revoke_node("n1").await;
        session.assert_dismissed().await;
        let refused = client.renew(RenewRequest::default()).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated);
        assert!(node.renew().await.is_none());
        let nodes = env.nodes().await;
        assert!(nodes.len() == 1 && nodes[0].revoked);
    }
}

#[tokio::test]
async fn the_old_and_the_renewed_certificate_both_work() {
    let env = TestEnv::new().await;
    let mut node = env.node("n1").await;
    let material = node.material.clone();
    node.renew().await.unwrap();
    let renewed = std::mem::replace(&mut node.material, material);
    node.session().await;
    node.material = renewed;
    node.session().await;
}

/// The serving certificate that a new connection sees.
async fn served(node: &TestNode) -> Vec<u8> {
    let config = client_config(&node.material).unwrap();
    let stream = tls(node.address, config).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

#[tokio::test]
async fn a_new_serving_certificate_ends_no_session() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let mut session = node.session().await;
    let before = served(&node).await;
    let auth = &env.daemon.parts.auth;
    auth.replace_server(quorate_system::clock::now()).unwrap();
    assert_ne!(served(&node).await, before);
    session.assert_heard().await;
    // Enrollment also still works on its own port.
    env.node("n2").await.session().await;
}

#[tokio::test]
async fn a_stop_says_goodbye_and_a_start_has_a_higher_epoch() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let mut session = node.session().await;
    let before = env.daemon.parts.epoch.current();
    let env = env.restart().await;
    session.assert_dismissed().await;
    assert!(env.daemon.parts.epoch.current() > before);
    let node = env.node_with(&node.id, &node.material);
    let _session = node.session().await;
    until(|| async { env.listed("n1").await.connected }).await;
}

#[tokio::test]
async fn lists_are_paginated_and_filtered() {
    let env = TestEnv::new().await;
    let mut nodes = Vec::new();
    for name in ["w3", "w1", "cp1", "w2", "w4"] {
        nodes.push(env.node(name).await);
    }
    let _session = nodes[1].session().await;
    until(|| async { env.listed("w1").await.connected }).await;
    let mut admin = env.as_admin().await;
    env.revoke_node("w4").await;
    let mut list = async |name: &str, state: &str, page_size, page_token: &str| {
        let request = ListNodesRequest {
            name: name.into(),
            state: state.into(),
            page_size,
            page_token: page_token.into(),
            ..ListNodesRequest::default()
        };
        let answer = admin.list_nodes(request).await.unwrap().into_inner();
        let names: Vec<String> = answer.nodes.into_iter().map(|node| node.name).collect();
        let counts = answer.counts.unwrap();
        let counts = [counts.connected, counts.lost, counts.revoked];
        (names.join(" "), answer.next_page_token, counts)
    };
    let (first, next, counts) = list("", "", 2, "").await;
    assert_eq!((&*first, counts), ("cp1 w1", [1, 3, 1]));
    let (second, next, _) = list("", "", 2, &next).await;
    assert_eq!(second, "w2 w3");
    let (third, next, counts) = list("", "", 2, &next).await;
    assert_eq!((&*third, &*next, counts), ("w4", "", [1, 3, 1]));
    for (name, state, expected) in [
        ("w*", "lost", "w2 w3"),
        ("", "connected", "w1"),
        ("", "revoked", "w4"),
        ("cp1", "", "cp1"),
        ("cp", "", ""),
    ] {
        assert_eq!(list(name, state, 0, "").await.0, expected, "{name} {state}");
    }

    let mut serials = Vec::new();
    let mut request = ListCertificatesRequest {
        identity: "agent/*".into(),
        page_size: 2,
        ..ListCertificatesRequest::default()
    };
    loop {
        let page = response_of(admin.list_certificates(request.clone()).await);
        assert!(page.certificates.len() <= 2);
        serials.extend(page.certificates.into_iter().map(|one| one.serial));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    serials.sort();
    serials.dedup();
    assert_eq!(serials.len(), 5, "each once");
}

#[tokio::test]
async fn tokens_are_paginated_and_filtered() {
    let env = TestEnv::new().await;
    env.node("w1").await;
    for name in ["w2", "cp1"] {
        env.token(name).await;
    }
    let mut admin = env.as_admin().await;
    for (node, state, expected) in [
        ("", "", "cp1 w1 w2"),
        ("w*", "", "w1 w2"),
        ("", "live", "cp1 w2"),
    ] {
        let mut request = ListTokensRequest {
            node: node.into(),
            state: state.into(),
            page_size: 1,
            page_token: String::new(),
        };
        let mut found = Vec::new();
        for _ in expected.split(' ') {
            let page = response_of(admin.list_tokens(request.clone()).await);
            found.extend(page.tokens.into_iter().map(|it| it.node + &it.used_by));
            request.page_token = page.next_page_token;
        }
        found.sort();
        assert_eq!((&*found.join(" "), &*request.page_token), (expected, ""));
    }
}
