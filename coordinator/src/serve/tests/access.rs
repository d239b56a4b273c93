//! Tests of authentication and authorization.

use super::harness::*;
use crate::server::problem;
use quorate_pki::{
    Ca, Identity, KeyRequest, Leaf, Role, TlsMaterial, Usage, anonymous_client_config,
    client_config,
};

use quorate_proto::v1::*;
use std::time::{Duration, SystemTime};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tonic::Code;

#[tokio::test]
async fn roles_are_enforced() {
    let env = TestEnv::new().await;
    let viewer = env.user("eve", "viewer").await;
    let operator = env.user("otto", "operator").await;
    let node = env.node("n1").await;

    let mut client = env.operator(&viewer).await;
    list_nodes(&mut client).await.unwrap();
    let refused = client
        .create_token(CreateTokenRequest::default())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let shown = problem(&refused);
    assert_eq!(
        (shown.code.as_str(), shown.r#where.as_str()),
        ("denied-role", "CreateToken")
    );
    assert!(shown.what.contains("viewer/eve"));

    let mut client = env.operator(&operator).await;
    client
        .create_token(CreateTokenRequest::default())
        .await
        .unwrap();
    let refused = client
        .list_audit(ListAuditRequest::default())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);

    let mut client = env.operator(&node.material).await;
    let refused = list_nodes(&mut client).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let mut admin_as_agent = TestNode {
        material: env.admin.clone(),
        ..node
    }
    .client()
    .await
    .unwrap();
    let refused = admin_as_agent
        .renew(RenewRequest::default())
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
}

#[tokio::test]
async fn only_client_certificates_of_this_ca_with_an_identity_are_accepted() {
    let env = TestEnv::new().await;
    let ca_pem = env.daemon.parts.auth.ca_pem().to_owned();
    assert!(env.accepts(client_config(&env.admin).unwrap()).await);
    assert!(!env.accepts(anonymous_client_config(&ca_pem).unwrap()).await);

    let now = SystemTime::now();
    let own_key = std::fs::read_to_string(env.state().join("ca/ca.key")).unwrap();
    let ours = Ca::load(&ca_pem, &own_key).unwrap();
    let foreign = Ca::create("other", Duration::from_secs(3600), now).unwrap();
    let admin = Identity::new(Role::Admin, "root").unwrap();
    let leaf = Leaf {
        common_name: "root".to_owned(),
        organization: Vec::new(),
        names: Vec::new(),
        uri: Some(admin.to_uri()),
        usage: Usage::Client,
        validity: Duration::from_secs(600),
    };
    let long_ago = now - Duration::from_secs(7200);
    let nameless = Leaf {
        uri: None,
        ..leaf.clone()
    };
    let server = Leaf {
        usage: Usage::Server,
        ..leaf.clone()
    };
    let cases = [
        (&ours, &leaf, now, true),
        (&foreign, &leaf, now, false),
        (&ours, &nameless, now, false),
        (&ours, &server, now, false),
        (&ours, &leaf, long_ago, false),
    ];
    for (at, (ca, leaf, when, expected)) in cases.into_iter().enumerate() {
        // The CA is valid only since init, so issuing with an earlier date may fail. That counts as a rejection.
        let Ok(made) = ca.issue(leaf, when) else {
            assert!(!expected);
            continue;
        };
        let material = TlsMaterial {
            cert_chain_pem: made.issued.cert_pem,
            key_pem: made.key_pem,
            ca_bundle_pem: ca_pem.clone(),
        };
        assert_eq!(
            env.accepts(client_config(&material).unwrap()).await,
            expected,
            "case {at}"
        );
    }
}

#[tokio::test]
async fn a_revoked_user_is_rejected_immediately_and_after_a_restart() {
    let env = TestEnv::new().await;
    let eve = env.user("eve", "viewer").await;
    let mut open = env.operator(&eve).await;
    list_nodes(&mut open).await.unwrap();
    let mut admin = env.operator(&env.admin).await;
    admin
        .revoke_user(RevokeUserRequest {
            name: "eve".to_owned(),
        })
        .await
        .unwrap();
    let refused = list_nodes(&mut open).await.unwrap_err();
    assert_eq!(
        (refused.code(), problem(&refused).code.as_str()),
        (Code::Unauthenticated, "unauthenticated-revoked")
    );
    assert!(!env.accepts(client_config(&eve).unwrap()).await);
    let env = env.restart().await;
    assert!(!env.accepts(client_config(&eve).unwrap()).await);
    assert!(env.accepts(client_config(&env.admin).unwrap()).await);
}

#[tokio::test]
async fn a_denied_enrollment_gives_the_reason_and_is_audited() {
    let env = TestEnv::new().await;
    let token = env.token("n1").await;
    let key = KeyRequest::generate().unwrap();
    env.enroll(&token, enroll_request(&token, "n1", &key))
        .await
        .unwrap();
    let other = KeyRequest::generate().unwrap();
    let refused = env
        .enroll(&token, enroll_request(&token, "n1", &other))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert_eq!(problem(&refused).code, "denied-token-used");
    let mut large = enroll_request(&token, "n1", &key);
    large.csr_pem = "x".repeat(20_000);
    let refused = env.enroll(&token, large).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    let audit = env.audit().await;
    let newest: Vec<_> = audit.iter().map(|entry| entry.what.as_str()).collect();
    assert_eq!(
        newest,
        ["enroll-refused", "enroll", "create-token", "create-user"]
    );
    assert!(!format!("{audit:?}").contains(token.secret.as_str()));
}

#[tokio::test]
async fn a_silent_connection_blocks_nobody_and_is_closed() {
    let env = TestEnv::new().await;
    let mut silent = TcpStream::connect(env.daemon.session_address)
        .await
        .unwrap();
    assert!(env.nodes().await.is_empty());
    let closed = tokio::time::timeout(Duration::from_secs(12), silent.read(&mut [0; 16])).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "still open");
}
