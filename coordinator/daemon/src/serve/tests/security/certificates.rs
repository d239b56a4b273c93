//! Tests with expired, revoked and misused certificates.

use crate::testing::*;
use quorate_pki::{
    Ca, Identity, Leaf, Role, TlsMaterial, Usage, client_config, plain_https_client_config,
};
use quorate_proto::v1::*;
use quorate_store::{Key, Transaction};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

/// Loads the coordinator's CA with its private key.
fn load_ca(env: &TestEnv) -> Ca {
    quorate_access::auth::Files::new(&env.state())
        .load_ca()
        .unwrap()
}

fn leaf(role: Role, id: &str, usage: Usage) -> Leaf {
    Leaf {
        usage,
        ..quorate_access::auth::leaf(&Identity::new(role, id).unwrap(), id, DAY)
    }
}

fn issue(env: &TestEnv, ca: &Ca, leaf: &Leaf, days_ago: u32) -> TlsMaterial {
    let made = ca.issue(leaf, SystemTime::now() - DAY * days_ago).unwrap();
    made.trusting(env.daemon.parts.auth.ca_pem())
}

#[tokio::test]
async fn a_connection_does_not_outlive_its_certificate() {
    let env = TestEnv::new().await;
    let mut brief = leaf(Role::Admin, "brief", Usage::Client);
    brief.validity = Duration::from_secs(3);
    let brief = issue(&env, &load_ca(&env), &brief, 0);
    let mut client = env.operator(&brief).await;
    list_nodes(&mut client).await.unwrap();
    let refused = tokio::time::timeout(TIMEOUT, async {
        loop {
            if let Err(status) = list_nodes(&mut client).await {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    let refused = refused.await.expect("it expired");
    assert_eq!(problem(&refused).code, "unauthenticated-expired");
    // A new connection fails too.
    assert!(!env.accepts(client_config(&brief).unwrap()).await);
}

/// The node with a certificate that was valid for a day, so many days ago.
fn expired(env: &TestEnv, node: &TestNode, days: u32) -> TestNode {
    let leaf = leaf(Role::Agent, &node.id, Usage::Client);
    env.node_with(&node.id, &issue(env, &load_ca(env), &leaf, days))
}

#[tokio::test]
async fn a_certificate_from_a_clock_that_was_ahead_serves_only_an_agent() {
    let env = TestEnv::with_ca_age(DAY).await;
    let node = env.node("n1").await;
    let ca = load_ca(&env);
    let early = |role, name| {
        let then = SystemTime::now() + DAY * 20;
        let made = ca.issue(&leaf(role, name, Usage::Client), then).unwrap();
        made.trusting(env.daemon.parts.auth.ca_pem())
    };
    let user = early(Role::Admin, "early");
    assert!(!env.accepts(client_config(&user).unwrap()).await);
    let agent = env.node_with(&node.id, &early(Role::Agent, &node.id));
    let _session = agent.session().await;
}

/// Makes the node's record as old as if it had enrolled so many days ago.
async fn age_record(env: &TestEnv, node: &TestNode, days: i64) {
    let parts = &env.daemon.parts;
    let mut record = parts.auth.node(&node.id).unwrap().unwrap();
    record.certificate_expires_unix -= days * 86_400;
    parts.store.put(Key::node(&node.id), &record).await.unwrap();
}

#[tokio::test]
async fn an_expired_agent_can_only_renew_and_only_its_last_certificate() {
    let env = TestEnv::with_ca_age(DAY * 1_000).await;
    let node = env.node("n1").await;
    age_record(&env, &node, 400).await;
    assert_eq!(expired(&env, &node, 450).renew().await, None, "superseded");

    let mut last = expired(&env, &node, 400);
    let mut client = last.client().await.unwrap();
    let session = client.session(tokio_stream::iter([AgentMessage::default()]));
    assert_eq!(code_of(session.await), "unauthenticated-expired");
    assert!(!env.accepts(client_config(&last.material).unwrap()).await);

    // The first response is lost.
    let old = last.material.clone();
    last.renew().await.unwrap();
    last.material = old.clone();
    last.renew().await.unwrap();
    assert_eq!(env.audit().await[0].what, "renew-expired");
    assert_eq!(expired(&env, &node, 450).renew().await, None, "superseded");

    let _session = last.session().await;
    last.material = old;
    assert_eq!(last.renew().await, None, "the node is connected");
}

#[tokio::test]
async fn an_expired_certificate_does_not_readmit_a_revoked_or_forgotten_node() {
    let env = TestEnv::with_ca_age(DAY * 1_000).await;
    let revoked = env.node("n1").await;
    let forgotten = env.node("n2").await;
    age_record(&env, &revoked, 400).await;
    env.revoke_node("n1").await;
    assert_eq!(expired(&env, &revoked, 400).renew().await, None);
    // Housekeeping deletes the record of a revoked node after a month.
    let prune = Transaction::new().delete(Key::node(&revoked.id));
    env.store().commit(prune).await.unwrap();
    let env = env.restart().await;
    assert_eq!(expired(&env, &revoked, 400).renew().await, None);

    age_record(&env, &forgotten, 800).await;
    assert_eq!(expired(&env, &forgotten, 740).renew().await, None);
    assert_eq!(expired(&env, &forgotten, 720).renew().await, Some(()));
}

#[tokio::test]
async fn a_node_without_a_record_is_denied() {
    let env = TestEnv::new().await;
    // The certificate is valid, but the node has no record, as if it had been deleted.
    let id = "01jd0000000000000000000001";
    let agent = leaf(Role::Agent, id, Usage::Client);
    let unknown = env.node_with(id, &issue(&env, &load_ca(&env), &agent, 0));
    let mut client = unknown.client().await.unwrap();
    let digest = format!("sha256:{}", "0".repeat(64));
    let fetch = client.fetch_artifact(FetchArtifactRequest { digest, offset: 0 });
    assert_eq!(code_of(fetch.await), "denied-node");
    let renew = client.renew(RenewRequest::default());
    assert_eq!(code_of(renew.await), "denied-node");
    let session = client.session(tokio_stream::iter([AgentMessage::default()]));
    assert_eq!(code_of(session.await), "denied-node");
}

#[tokio::test]
async fn only_client_certificates_of_this_ca_with_an_identity_are_accepted() {
    let env = TestEnv::new().await;
    let anonymous = plain_https_client_config(&env.daemon.parts.auth.ca_pem(), None);
    assert!(!env.accepts(anonymous.unwrap()).await);

    let now = SystemTime::now();
    let ours = load_ca(&env);
    let foreign = Ca::create("other", DAY * 2, now).unwrap();
    let of = |role, usage| leaf(role, "x", usage);
    let admin = of(Role::Admin, Usage::Client);
    let mut nameless = admin.clone();
    nameless.uri = None;
    for (ca, leaf, expected) in [
        (&ours, admin.clone(), true),
        (&foreign, admin.clone(), false),
        (&ours, nameless, false),
        (&ours, of(Role::Admin, Usage::Server), false),
        (&ours, of(Role::Coordinator, Usage::Server), false),
        (&ours, of(Role::Coordinator, Usage::Client), false),
    ] {
        let material = issue(&env, ca, &leaf, 0);
        let accepted = env.accepts(client_config(&material).unwrap()).await;
        assert_eq!(accepted, expected, "{leaf:?}");
    }
}

#[tokio::test]
async fn an_agent_cannot_impersonate_another() {
    let env = TestEnv::new().await;
    let one = env.node("n1").await;
    let two = env.node("n2").await;
    let mut honest = two.session().await;
    let liar = one.session().await;
    // These messages carry no node identity, so they always apply to the sender.
    let host = HostFacts {
        hostname: "n2".into(),
        cpus: 99,
        ..HostFacts::default()
    };
    env.report(&liar, host).await;
    assert!(env.listed("n2").await.host.is_none());
    // A second hello with another node's ID is ignored.
    let hello = Hello {
        node_id: two.id.clone(),
        agent_version: "6.6.6".into(),
        ..Hello::default()
    };
    liar.send(FromAgent::Hello(hello)).await;
    liar.send(FromAgent::Heartbeat(Heartbeat::default())).await;
    env.assert_reaches("n2", &mut honest).await;
    let listed = env.listed("n2").await;
    assert!(
        listed.connected && listed.agent_version == "1.2.3",
        "{listed:?}"
    );
}

#[tokio::test]
async fn older_tls_and_plain_text_are_refused_on_both_ports() {
    let env = TestEnv::new().await;
    for address in [env.daemon.session_address, env.daemon.enroll_address] {
        assert!(!answers(address, CLIENT_HELLO_OF_TLS_1_2).await);
        assert!(!answers(address, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await);
        assert!(!answers(address, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await);
    }
}

/// A TLS 1.2 ClientHello without the supported_versions extension.
const CLIENT_HELLO_OF_TLS_1_2: &[u8] = &[
    0x16, 0x03, 0x01, 0x00, 0x2f, 0x01, 0x00, 0x00, 0x2b, 0x03, 0x03, 1, 2, 3, 4, 5, 6, 7, 8, 9,
    10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32,
    0x00, 0x00, 0x04, 0xc0, 0x2b, 0xc0, 0x2f, 0x01, 0x00,
];

/// Whether the server sends anything other than an alert.
async fn answers(address: std::net::SocketAddr, bytes: &[u8]) -> bool {
    const ALERT: u8 = 0x15;
    // The server closes the connection, possibly after an alert.
    let heard = rest(sent_to(address, bytes).await).await;
    !heard.is_empty() && heard[0] != ALERT
}
