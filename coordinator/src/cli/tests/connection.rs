//! Connection errors and error responses.

use super::fake_coordinator::tls::{leaf, listen, new_ca};
use super::harness::{Harness, context};
use quorate_pki::Role;
use quorate_proto::v1::Problem;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// A harness whose one-day client certificate was issued `hours` ago.
async fn with_certificate_age(hours: u64) -> Harness {
    let mut cli = Harness::new().await;
    let then = SystemTime::now() - Duration::from_secs(hours * 3600);
    let pair = cli.fake.ca.issue(&leaf(Role::Admin, "root"), then).unwrap();
    (cli.context.cert_pem, cli.context.key_pem) = (pair.issued.cert_pem, pair.key_pem);
    cli
}

#[tokio::test]
async fn errors_have_four_parts() {
    let cli = Harness::new().await;
    let problem = Problem::new("refused-token", "no more tokens").at("coordinator");
    cli.state().error = Some(problem.because("many").next("wait"));
    let output = cli.run(5, "token create").await;
    let expected = "error: no more tokens\n  where: coordinator\n  cause: many\n  next:  wait\n";
    assert_eq!((&*output.out, &*output.err), ("", expected));
}

#[tokio::test]
async fn connection_refused() {
    let mut cli = Harness::new().await;
    // The socket reserves a port without listening on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    cli.context.server = socket.local_addr().unwrap().to_string();
    let output = cli.run(4, "nodes").await;
    output.err_has("was refused");
    output.err_has("systemctl status quorate-coordinator");
}

#[tokio::test]
async fn server_certificate_from_another_ca() {
    let mut cli = Harness::new().await;
    cli.context.ca_pem = new_ca("other").cert_pem().to_owned();
    cli.run(4, "nodes").await.err_has("unknown CA");
}

#[tokio::test]
async fn client_certificate_from_another_ca() {
    let mut cli = Harness::new().await;
    cli.context = context(&new_ca("other"), &cli.context.server);
    cli.context.ca_pem = cli.fake.ca.cert_pem().to_owned();
    let output = cli.run(4, "nodes").await;
    output.err_has("rejected your certificate");
    output.err_has("quorate user create");
}

#[tokio::test]
async fn revoked_client_certificate() {
    let mut cli = Harness::new().await;
    let certificates = quorate_pki::inspect_pem(&cli.context.cert_pem).unwrap();
    let (ca, now) = (&cli.fake.ca, SystemTime::now());
    let revoked = [(certificates[0].serial.clone(), now)];
    let crl = ca.revocation_list(&revoked, now, now + Duration::from_secs(3600));
    let address = listen(ca, "127.0.0.1", Some(&crl.unwrap()), Arc::clone(&cli.fake)).await;
    cli.context.server = address.to_string();
    let output = cli.run(4, "nodes").await;
    output.err_has("cause: the certificate was revoked");
}

#[tokio::test]
async fn expired_client_certificate_is_detected_locally() {
    let cli = with_certificate_age(240).await;
    let output = cli.run(1, "nodes").await;
    output.err_has("your certificate expired at");
}

#[tokio::test]
async fn warns_before_the_client_certificate_expires() {
    for (hours, warns) in [(20, false), (23, true)] {
        let output = with_certificate_age(hours).await.run(0, "nodes").await;
        let warned = output.err.contains("your certificate expires in");
        assert_eq!(warned, warns, "after {hours} h: {}", output.err);
    }
}

#[tokio::test]
async fn server_certificate_for_another_address() {
    let mut cli = Harness::new().await;
    let address = listen(&cli.fake.ca, "192.0.2.1", None, Arc::clone(&cli.fake)).await;
    cli.context.server = address.to_string();
    let output = cli.run(4, "nodes").await;
    output.err_has("not valid for this address");
}

#[tokio::test]
async fn missing_context_file() {
    let cli = Harness::new().await;
    let output = cli.run(1, "--context @missing.yaml nodes").await;
    output.err_has("missing.yaml");
}
