//! Passes secrets through every flow, then checks that no file, response or log contains them.

use crate::testing::*;
use quorate_pki::KeyRequest;
use quorate_proto::v1::*;
use std::fs;
use tracing_subscriber::EnvFilter;

const SEALED: &str = "sealed-material-that-nobody-keeps-4f1c";

/// The longest line of a PEM key, which any leak would contain.
fn longest_line(pem: &str) -> String {
    pem.lines()
        .filter(|line| !line.starts_with('-'))
        .max_by_key(|line| line.len())
        .unwrap()
        .to_owned()
}

fn contains(bytes: &[u8], secret: &str) -> bool {
    bytes
        .windows(secret.len())
        .any(|window| window == secret.as_bytes())
}

#[tokio::test]
async fn secrets_are_in_no_file_no_answer_and_no_log() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // The most verbose logging that an operator could enable.
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new("debug,quorate=trace"))
        .with_writer(log.reopen().unwrap())
        .finish();
    // All tasks of this test run on this thread.
    let guard = tracing::subscriber::set_default(subscriber);
    let env = TestEnv::new().await;
    let unused = env.token("n9").await;
    let token = env.token("n1").await;
    let key = KeyRequest::generate().unwrap();
    let request = enroll_request(&token, "n1", &key);
    let debugged = format!("{request:?} {token:?} {key:?}");
    let enrolled = env.enroll(&token, request).await.unwrap();
    // Replays and guesses are audited, but without the secret.
    let other = KeyRequest::generate().unwrap();
    env.enroll_as(&token, "n1").await.unwrap_err();
    let mut guess = enroll_request(&unused, "n9", &other);
    guess.token_secret.push('x');
    env.enroll(&unused, guess).await.unwrap_err();
    let user = env.user("eve", "viewer").await;
    let material = material(key, enrolled.certificate_pem, enrolled.ca_bundle_pem);
    let node = env.node_with(&enrolled.node_id, &material);
    let session = node.session().await;
    // An unsolicited result that contains a secret.
    let done = OrderDone {
        result: Some(OrderResult {
            id: "01JD0000000000000000000001".to_owned(),
            ..OrderResult::default()
        }),
        sealed: SEALED.as_bytes().to_vec(),
        ..OrderDone::default()
    };
    let done = Box::new(done);
    let printed = format!("{done:?} {:?}", FromAgent::Done(done.clone()));
    session.send(FromAgent::Done(done)).await;
    env.report(&session, HostFacts::default()).await;

    let mut admin = env.as_admin().await;
    let audit = env.audit().await;
    let tokens = env.tokens().await;
    let nodes = list_nodes(&mut admin).await.unwrap();
    let status = env.status().await;
    let request = ListCertificatesRequest::default();
    let certificates = response_of(admin.list_certificates(request).await);
    let answers = format!("{audit:?} {tokens:?} {nodes:?} {status:?} {certificates:?}");
    assert!(audit.len() >= 5, "the flows were taken");

    let secrets = [
        ("a token that was used", token.secret.to_string()),
        ("a token that was not", unused.secret.to_string()),
        ("an agent's key", longest_line(&material.key_pem)),
        ("a user's key", longest_line(&user.key_pem)),
        ("the first admin's key", longest_line(&env.admin.key_pem)),
        ("sealed material", SEALED.to_owned()),
    ];
    // Closing the store writes a full export.
    env.store().close().await;
    let mut files = quorate_system::files::testing::tree(&env.state());
    files.retain(|path| path.is_file());
    for path in &files {
        let bytes = fs::read(path).unwrap();
        for (what, secret) in &secrets {
            assert!(!contains(&bytes, secret), "{what} is in {path:?}");
        }
    }
    assert!(files.len() >= 5, "there are files to look into");
    drop(guard);
    let log = fs::read(log.path()).unwrap();
    assert!(contains(&log, "enrolled a node"), "the log was taken");
    let ca_key = fs::read_to_string(env.state().join("ca/ca.key")).unwrap();
    for (what, secret) in secrets
        .iter()
        .chain(&[("the CA's key", longest_line(&ca_key))])
    {
        for (location, text) in [
            ("the log", log.as_slice()),
            ("answers", answers.as_bytes()),
            ("what is printed of messages", printed.as_bytes()),
            ("what is printed of requests", debugged.as_bytes()),
        ] {
            assert!(!contains(text, secret), "{what} is in {location}");
        }
    }
}
