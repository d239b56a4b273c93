//! Revocation lists.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use common::*;
use quorate_pki::{TlsMaterial, client_config, mutual_server_config};

fn connect_with_list(client: &TlsMaterial, server: &TlsMaterial, list: &str) -> Outcome {
    let server = mutual_server_config(server, Some(list)).unwrap();
    connect(client_config(client).unwrap(), server, HOST)
}

#[test]
fn only_the_revoked_certificate_is_refused() {
    let ca = new_ca("ca 1");
    let revoked = ca.issue(&agent_leaf(), now()).unwrap();
    let fine = ca.issue(&agent_leaf(), now()).unwrap();
    let serials = [(revoked.issued.serial.clone(), now())];
    let list = ca.revocation_list(&serials, now(), now() + DAY).unwrap();
    let server = issued(&ca, &server_leaf());

    let outcome = connect_with_list(&material(&revoked, &[&ca]), &server, &list);
    assert_contains(&outcome.server_refusal(), "Revoked");
    assert!(format!("{:?}", outcome.client).contains("CertificateRevoked"));

    connect_with_list(&material(&fine, &[&ca]), &server, &list).assert_ok();
}

#[test]
fn an_empty_or_stale_list_refuses_nobody() {
    let ca = new_ca("ca 1");
    let server = issued(&ca, &server_leaf());
    for made in [now(), now() - DAY * 9] {
        let list = ca.revocation_list(&[], made, made + DAY).unwrap();
        connect_with_list(&issued(&ca, &agent_leaf()), &server, &list).assert_ok();
    }
}

#[test]
fn every_ca_of_the_bundle_needs_a_list() {
    let old = new_ca("ca 1");
    let new = new_ca("ca 2");
    let server = issued_trusting(&new, &server_leaf(), &[&old, &new]);
    let list = |ca: &quorate_pki::Ca| ca.revocation_list(&[], now(), now() + DAY).unwrap();

    let error = mutual_server_config(&server, Some(&list(&new))).unwrap_err();
    assert!(error.to_string().contains("CN=ca 1"), "{error}");
    // A list signed by another CA with the same name does not count.
    let fake = list(&new) + &list(&new_ca("ca 1"));
    assert!(mutual_server_config(&server, Some(&fake)).is_err());
    assert!(mutual_server_config(&server, Some("")).is_err());

    let both = list(&new) + &list(&old);
    for ca in [&old, &new] {
        let agent = issued_trusting(ca, &agent_leaf(), &[&old, &new]);
        connect_with_list(&agent, &server, &both).assert_ok();
    }
}

#[test]
fn serials_are_checked_and_repeated_ones_are_fine() {
    let ca = new_ca("ca 1");
    for bad in ["", "0", "xy", "-1", &"ab".repeat(21)] {
        let serials = [(bad.to_owned(), now())];
        let error = ca
            .revocation_list(&serials, now(), now() + DAY)
            .unwrap_err();
        assert!(error.to_string().contains("serial"), "{error}");
    }
    let twice = ["80ff", "0080FF"].map(|serial| (serial.to_owned(), now()));
    assert!(ca.revocation_list(&twice, now(), now() + DAY).is_ok());
    // The next update must be later than this one.
    assert!(ca.revocation_list(&[], now(), now()).is_err());
}

#[test]
fn openssl_agrees() {
    let ssl = openssl();
    let ca = new_ca("ca 1");
    let agent = ca.issue(&agent_leaf(), now()).unwrap();
    let serials = [(agent.issued.serial.clone(), now())];
    let list = ca.revocation_list(&serials, now(), now() + DAY).unwrap();
    ssl.write("ca.crt", ca.cert_pem());
    ssl.write("crl.pem", &list);
    let text = ssl.run("crl -in crl.pem -CAfile ca.crt -noout -text");
    assert_contains(&text, "verify OK");
    assert_contains(&text, &agent.issued.serial.to_uppercase());
}
