//! Tests of misused join tokens, over the real enrollment port.

use crate::testing::*;
use quorate_pki::TlsMaterial;
use quorate_proto::token::JoinToken;
use quorate_proto::v1::*;
use std::time::Duration;
use tonic::Code;
use zeroize::Zeroizing;

async fn code(env: &TestEnv, token: &JoinToken, name: &str) -> String {
    let answer = env.enroll_as(token, name).await;
    answer
        .err()
        .map_or("let in".to_owned(), |status| problem(&status).code)
}

#[tokio::test]
async fn guessing_is_rate_limited_and_reveals_nothing() {
    let env = TestEnv::new().await;
    let token = env.token("n1").await;
    let wrong_secret = JoinToken {
        secret: Zeroizing::new("x".repeat(43)),
        ..token.clone()
    };
    let wrong_id = JoinToken {
        id: "01jd0000000000000000000000".to_owned(),
        ..token.clone()
    };
    let mut answers = Vec::new();
    for guess in [&wrong_secret, &wrong_id] {
        let refused = env.enroll_as(guess, "n1").await.unwrap_err();
        answers.push((
            refused.code(),
            refused.message().to_owned(),
            refused.details().to_vec(),
        ));
    }
    assert_eq!(
        answers[0], answers[1],
        "the error must not reveal whether the token exists"
    );
    for _ in 2..10 {
        assert_eq!(code(&env, &wrong_secret, "n1").await, "denied-token");
    }
    let refused = env.enroll_as(&token, "n1").await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(problem(&refused).code, "exhausted-tries");
    // Clients with a certificate are not rate-limited from the same address.
    assert_eq!(env.audited("enroll-refused").await.len(), 10);
}

#[tokio::test]
async fn a_token_is_bound_to_its_node_name_and_ttl() {
    let env = TestEnv::new().await;
    let named = env.token("n1").await;
    assert_eq!(code(&env, &named, "n2").await, "denied-node-name");
    assert_eq!(code(&env, &named, "n1").await, "let in");
    assert_eq!(code(&env, &named, "n1").await, "denied-token-used");

    let request = CreateTokenRequest {
        ttl_seconds: 1,
        ..Default::default()
    };
    let brief = JoinToken::decode(&env.create_token(request).await).unwrap();
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    assert_eq!(code(&env, &brief, "n3").await, "denied-token-expired");
}

/// In these tests, machines with the same name have the same machine ID.
#[tokio::test]
async fn a_cloned_machine_does_not_replace_a_connected_node() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let session = node.session().await;
    until(|| async { env.listed("n1").await.connected }).await;
    let open = env.token("").await;
    assert_eq!(code(&env, &open, "n1").await, "denied-name-connected");
    assert_eq!(env.listed("n1").await.id, node.id);
    // After a reinstall, the machine can enroll with the same token.
    session.send(FromAgent::Goodbye(Goodbye::default())).await;
    until(|| async { !env.listed("n1").await.connected }).await;
    assert_eq!(code(&env, &open, "n1").await, "let in");
    assert_ne!(env.listed("n1").await.id, node.id);
}

#[tokio::test]
async fn a_wrong_pin_fails_before_the_token_is_sent() {
    let env = TestEnv::new().await;
    let token = env.token("n1").await;
    let pin = format!("sha256:{}", "0".repeat(64));
    assert!(env.enrollment_channel(&pin).await.is_err());
    // The coordinator saw no attempt, and the token is still valid.
    assert_eq!(code(&env, &token, "n1").await, "let in");
    assert_eq!(env.audited("enroll-refused").await, []);
}

/// The control plane cp1 and the worker w1 of `prod`, whose machines are not connected.
async fn with_cluster() -> TestEnv {
    let env = TestEnv::new().await;
    let sessions = [
        env.node("cp1").await.session().await,
        env.node("w1").await.session().await,
    ];
    until(async || env.nodes().await.iter().all(|it| it.connected)).await;
    let file = "{name: prod, distribution: kubeadm, version: v1.33.13, security: false, nodes: [\
                {name: cp1, address: 10.0.0.1, roles: [control-plane]}, {name: w1, address: 10.0.0.2, roles: [worker]}]}";
    env.apply(file).await;
    drop(sessions);
    until(async || env.nodes().await.iter().all(|it| !it.connected)).await;
    env
}

async fn worker_token(env: &TestEnv, user: &TlsMaterial, node: &str) -> Result<JoinToken, String> {
    let request = CreateTokenRequest {
        node: node.into(),
        count: if node.is_empty() { 5 } else { 1 },
        cluster: "prod".into(),
        roles: vec!["worker".into()],
        ..Default::default()
    };
    let made = env.operator(user).await.create_token(request).await;
    made.map(|it| JoinToken::decode(&it.into_inner().token).unwrap())
        .map_err(|it| problem(&it).code)
}

#[tokio::test]
async fn a_token_for_workers_does_not_take_the_name_of_a_control_plane() {
    const DENIED: &str = "denied-token-scope";
    let env = with_cluster().await;
    let token = worker_token(&env, &env.admin, "").await.unwrap();
    // The requests have the machine IDs of the nodes.
    assert_eq!(code(&env, &token, "cp1").await, DENIED);
    assert_eq!(code(&env, &token, "w1").await, "let in");
    // The name is free now, as that of a replacement is.
    env.revoke_node("cp1").await;
    assert_eq!(code(&env, &token, "cp1").await, DENIED);
    let mut refusals = env.audited("enroll-refused").await;
    refusals.retain(|entry| entry.detail.contains(DENIED));
    assert_eq!(refusals.len(), 2);
    let named = worker_token(&env, &env.admin, "cp1").await;
    assert_eq!(named.unwrap_err(), DENIED);
    assert_eq!(code(&env, &env.token("cp1").await, "cp1").await, "let in");
}

#[tokio::test]
async fn a_machine_keeps_the_limit_of_its_token_until_it_enrolls_again() {
    let env = with_cluster().await;
    let token = worker_token(&env, &env.admin, "").await.unwrap();
    assert_eq!(code(&env, &token, "x").await, "let in");
    let file =
        "{name: b, distribution: etcd, nodes: [{name: x, address: 10.0.0.9, roles: [etcd]}]}";
    let request = PlanRequest {
        file: file.to_owned(),
        ..Default::default()
    };
    let is_refused = async || {
        let plan = response_of(env.as_admin().await.plan(request.clone()).await);
        let mut refusals = plan.refusals.iter();
        refusals.any(|refusal| refusal.code == "refused-token-scope")
    };
    assert!(is_refused().await);
    assert_eq!(code(&env, &env.token("x").await, "x").await, "let in");
    assert!(!is_refused().await);
}

#[tokio::test]
async fn tokens_and_waiting_joins_end_with_their_creator() {
    let env = with_cluster().await;
    let mut tokens = Vec::new();
    for name in ["ann", "bob", "joann"] {
        let user = env.user(name, "operator").await;
        tokens.push(worker_token(&env, &user, "").await.unwrap());
    }
    assert_eq!(code(&env, &tokens[0], "early").await, "let in");
    env.user("ann", "admin").await;
    env.revoke_user("ann").await;
    env.user("bob", "viewer").await;
    let outcomes = ["denied-token-revoked", "denied-token-revoked", "let in"];
    for (token, expected) in tokens.iter().zip(outcomes) {
        assert_eq!(code(&env, token, "late").await, expected);
    }
    let listed = env.tokens().await.tokens;
    let first = listed.iter().find(|it| it.id == tokens[0].id).unwrap();
    assert_eq!(
        (&*first.created_by, &*first.state),
        ("operator/ann", "revoked")
    );
    let status = env.status().await;
    assert_eq!(
        status.clusters[0].joins[0].what,
        "early cannot join: its token is from ann, who may no longer add nodes"
    );
}
