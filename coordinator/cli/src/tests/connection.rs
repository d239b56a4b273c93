//! Connection errors.

use super::harness::*;
use quorate_access::auth::{Files, leaf};
use quorate_pki::{Ca, Identity, Role};
use std::net::TcpListener;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

fn other_ca() -> Ca {
    Ca::create("other", DAY * 365, SystemTime::now() - DAY * 30).unwrap()
}

/// Gives the user a certificate that lasts for `validity` from `issued`.
fn issue(cli: &mut Harness, ca: &Ca, issued: SystemTime, validity: Duration) {
    let leaf = leaf(
        &Identity::new(Role::Admin, "root").unwrap(),
        "root",
        validity,
    );
    let pair = ca.issue(&leaf, issued).unwrap();
    (cli.context.cert_pem, cli.context.key_pem) = (pair.issued.cert_pem, pair.key_pem);
}

#[tokio::test]
async fn the_coordinator_is_not_found_or_not_trusted() {
    let mut cli = Harness::new().await;
    cli.run(1, "--context @missing.yaml nodes")
        .await
        .err_has("missing.yaml");
    let trusted = std::mem::replace(&mut cli.context.ca_pem, other_ca().cert_pem().to_owned());
    cli.run(4, "nodes").await.err_has("unknown CA");
    cli.context.ca_pem = trusted;

    let unnamed = TcpListener::bind("127.0.0.2:0").unwrap();
    cli.context.server = unnamed.local_addr().unwrap().to_string();
    cli.listener = unnamed;
    cli.restart();
    cli.run(4, "nodes")
        .await
        .err_has("not valid for this address");

    // The socket reserves a port without listening on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    cli.context.server = socket.local_addr().unwrap().to_string();
    let output = cli.run(4, "nodes").await;
    output
        .err_has("was refused")
        .err_has("systemctl status quorate-coordinator");
}

#[tokio::test]
async fn the_client_certificate_is_expiring_expired_or_foreign() {
    let mut cli = Harness::new().await;
    let now = SystemTime::now();
    let files = Files::new(&cli.env.state());
    let ca = files.load_ca().unwrap();
    // The certificate is backdated by five minutes, and the warning begins in the last tenth of its life.
    for (seconds, warns) in [(3_600, false), (30, true)] {
        issue(&mut cli, &ca, now, Duration::from_secs(seconds));
        let output = cli.run(0, "nodes").await;
        assert_eq!(output.err.contains("your certificate expires in"), warns);
    }
    issue(&mut cli, &other_ca(), now - DAY * 10, DAY);
    cli.run(1, "nodes")
        .await
        .err_has("your certificate expired at");
    issue(&mut cli, &other_ca(), now, DAY);
    let output = cli.run(4, "nodes").await;
    output
        .err_has("rejected your certificate")
        .err_has("quorate user create");
}
