//! Tests enrollment against a real TLS server: what is sent, when, and what is stored.

use super::*;
use crate::testing::fake_coordinator::{Answers, Coordinator, soon};
use crate::testing::temp_root::temp_paths;
use prost::Message;
use quorate_proto::v1::Code;

const SECRET: &str = "c2VjcmV0LXNlY3JldC1zZWNyZXQ";

struct Fixture {
    _folder: tempfile::TempDir,
    paths: Paths,
    coordinator: Coordinator,
    token: JoinToken,
}

fn token(node: &str) -> JoinToken {
    JoinToken {
        id: "01jd".to_owned(),
        secret: Zeroizing::new(SECRET.to_owned()),
        pin: String::new(),
        enroll: String::new(),
        session: "127.0.0.1:7443".to_owned(),
        further: Vec::new(),
        node: node.to_owned(),
    }
}

async fn fixture(answers: Answers) -> Fixture {
    let (folder, paths) = temp_paths();
    let answers = Answers {
        enrollment: true,
        ..answers
    };
    let coordinator = Coordinator::start(answers).await;
    let token = JoinToken {
        pin: coordinator.ca.spki_pin(),
        enroll: coordinator.endpoint.clone(),
        ..token("node-1")
    };
    Fixture {
        paths,
        _folder: folder,
        coordinator,
        token,
    }
}

impl Fixture {
    async fn enroll(&self, force: bool) -> Result<AgentIdentity, Problem> {
        let options = Options {
            force,
            ..Options::default()
        };
        soon("the enrollment", enroll(&self.paths, &self.token, options)).await
    }

    fn stored_identity(&self) -> AgentIdentity {
        let loaded = AgentIdentity::load(&self.paths);
        loaded.expect("readable").expect("there")
    }

    fn sent(&self) -> Vec<(String, String)> {
        let received = self.coordinator.received.lock().expect("lock");
        received.enrollments.clone()
    }
}

#[tokio::test]
async fn enrollment_stores_an_identity() {
    let fixture = fixture(Answers::default()).await;
    let identity = fixture.enroll(false).await.expect("enrolled");
    assert_eq!(identity.node_name, "node-1");
    let loaded = fixture.stored_identity();
    assert_eq!(loaded.endpoints, ["127.0.0.1:7443"]);
    assert!(!pending_file(&fixture.paths).exists());
    assert_eq!(fixture.sent()[0].0, SECRET);
    // The token's secret is not stored.
    let stored = files::read_text(&fixture.paths.identity().join("agent.json")).expect("read");
    assert!(!stored.contains(SECRET));
}

#[tokio::test]
async fn a_wrong_pin_sends_no_token() {
    let mut fixture = fixture(Answers::default()).await;
    fixture.token.pin = format!("sha256:{}", "0a".repeat(32));
    let problem = fixture.enroll(false).await.expect_err("enrolled");
    assert_eq!(problem.code, "pin-mismatch");
    assert!(fixture.sent().is_empty());
    assert!(!fixture.paths.identity().exists());
    assert!(!format!("{problem:?}").contains(SECRET));
}

#[tokio::test]
async fn a_lost_response_is_retried_with_the_same_key() {
    let fixture = fixture(Answers {
        lost: 1,
        ..Answers::default()
    })
    .await;
    fixture.enroll(false).await.expect("enrolled");
    let sent = fixture.sent();
    assert_eq!(sent.len(), 2);
    assert_eq!(sent[0].1, sent[1].1);
}

#[tokio::test]
async fn the_key_is_reused_after_a_failed_run() {
    let fixture = fixture(Answers {
        lost: usize::try_from(ATTEMPTS).expect("small"),
        ..Answers::default()
    })
    .await;
    assert!(fixture.enroll(false).await.is_err());
    assert!(!fixture.paths.identity().exists());
    fixture.enroll(false).await.expect("enrolled");
    let sent = fixture.sent();
    assert!(sent.iter().all(|(_, csr)| *csr == sent[0].1));
}

#[tokio::test]
async fn a_rejected_token_is_reported_and_not_retried() {
    let fixture = fixture(Answers {
        enroll: Some(Status::unauthenticated("the token has expired")),
        ..Answers::default()
    })
    .await;
    let problem = fixture.enroll(false).await.expect_err("enrolled");
    assert_eq!(problem.code, "token-refused");
    assert_eq!(problem.cause, "the token has expired");
    assert_eq!(fixture.sent().len(), 1);
}

/// The default advice would be wrong here, because a new token would be rejected too.
#[tokio::test]
async fn the_next_step_from_the_coordinator_is_passed_on() {
    let refusal = Problem::new(Code::DeniedNameTaken, "another machine has this node name")
        .because("n1 is enrolled")
        .next("choose another name");
    let details = refusal.encode_to_vec().into();
    let fixture = fixture(Answers {
        enroll: Some(Status::with_details(
            tonic::Code::PermissionDenied,
            refusal.what.clone(),
            details,
        )),
        ..Answers::default()
    })
    .await;
    let problem = fixture.enroll(false).await.expect_err("enrolled");
    assert_eq!(problem.next, refusal.next);
    let cause = "another machine has this node name: n1 is enrolled";
    assert_eq!(problem.cause, cause);
}

#[tokio::test]
async fn an_unreachable_coordinator_is_reported() {
    let mut fixture = fixture(Answers::default()).await;
    fixture.token.enroll = "127.0.0.1:1".to_owned();
    let problem = fixture.enroll(false).await.expect_err("enrolled");
    assert_eq!(problem.code, "coordinator-unreachable");
}

#[tokio::test]
async fn enrolling_again_requires_force() {
    let fixture = fixture(Answers::default()).await;
    fixture.enroll(false).await.expect("enrolled");
    let problem = fixture.enroll(false).await.expect_err("enrolled again");
    assert_eq!(problem.code, "already-enrolled");
    assert_eq!(fixture.sent().len(), 1);
    files::write_atomic(&fixture.paths.state().join("fence.json"), b"{}", 0o600).expect("fence");
    files::write_atomic(&fixture.paths.journal().join("x"), b"", 0o600).expect("journal");
    fixture.enroll(true).await.expect("enrolled again");
    assert!(!fixture.paths.state().join("fence.json").exists());
    assert!(!fixture.paths.journal().exists());
}

#[tokio::test]
async fn falls_back_to_other_addresses_in_the_token() {
    let mut fixture = fixture(Answers::default()).await;
    let answers = fixture.token.enroll.clone();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    fixture.token.enroll = silent.local_addr().expect("address").to_string();
    drop(silent);
    fixture.token.further = vec![quorate_proto::token::Address {
        enroll: answers,
        session: "127.0.0.1:7453".to_owned(),
    }];
    let identity = fixture.enroll(false).await.expect("enrolled");
    assert_eq!(identity.endpoints, ["127.0.0.1:7443", "127.0.0.1:7453"]);
}

#[tokio::test]
async fn added_endpoints_are_validated_and_dialed_first() {
    let fixture = fixture(Answers::default()).await;
    let add = async |endpoint: &str| add_endpoints(&fixture.paths, &[endpoint.to_owned()]).await;
    let problem = add("new.example:7443").await.expect_err("added");
    assert_eq!(problem.code, "not-enrolled");
    fixture.enroll(false).await.expect("enrolled");
    let problem = add("new.example").await.expect_err("added");
    assert_eq!(problem.code, "endpoint-malformed");
    add("new.example:7443").await.expect("added");
    let loaded = fixture.stored_identity();
    assert_eq!(loaded.endpoints, ["new.example:7443", "127.0.0.1:7443"]);
}

#[test]
fn the_node_name_comes_from_the_token_the_flag_or_the_hostname() {
    let (_folder, paths) = temp_paths();
    files::write_atomic(&paths.at("/proc/sys/kernel/hostname"), b"Host-1\n", 0o644).expect("name");
    let name = |node: &str, asked: Option<&str>| {
        node_name(&paths, &token(node), asked.map(str::to_owned)).map_err(|problem| problem.code)
    };
    assert_eq!(name("", None), Ok("host-1".to_owned()));
    assert_eq!(name("", Some("n2")), Ok("n2".to_owned()));
    assert_eq!(name("n1", None), Ok("n1".to_owned()));
    assert_eq!(name("n1", Some("n1")), Ok("n1".to_owned()));
    assert_eq!(
        name("n1", Some("n2")),
        Err("token-of-another-node".to_owned())
    );
    assert_eq!(name("", Some("a/b")), Err("node-name".to_owned()));
}
