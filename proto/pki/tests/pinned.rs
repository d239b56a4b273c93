//! Enrollment by a machine that knows only the hash of the CA's key.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use common::*;
use quorate_pki::{
    Leaf, TlsMaterial, Usage, enroll_server_config, mutual_server_config, pinned_client_config,
    spki_pin_of_cert_der, spki_pin_of_cert_pem,
};

/// Connects a client that knows only `pin` to the enrollment port.
fn connect_pinned(pin: &str, server: &TlsMaterial) -> Outcome {
    let server = enroll_server_config(server).unwrap();
    connect(pinned_client_config(pin).unwrap(), server, HOST)
}

#[test]
fn the_right_pin_connects_and_sends_no_certificate() {
    let ca = new_ca("ca 1");
    let material = issued(&ca, &server_leaf());
    for host in [HOST, "10.0.0.1"] {
        let outcome = connect(
            pinned_client_config(&ca.spki_pin()).unwrap(),
            enroll_server_config(&material).unwrap(),
            host,
        );
        outcome.assert_ok();
        assert_eq!(outcome.alpn.as_deref(), Some(b"h2".as_slice()));
        assert_eq!(outcome.peer, None);
    }
}

#[test]
fn the_ca_may_be_in_the_chain_already() {
    let ca = new_ca("ca 1");
    let mut material = issued(&ca, &server_leaf());
    material.cert_chain_pem.push_str(ca.cert_pem());
    connect_pinned(&ca.spki_pin(), &material).assert_ok();
}

#[test]
fn a_server_without_its_ca_is_refused_when_configured() {
    let material = issued_trusting(&new_ca("ca 1"), &server_leaf(), &[&new_ca("other")]);
    let error = enroll_server_config(&material).unwrap_err().to_string();
    assert_contains(&error, "neither in its chain nor in the bundle");
}

#[test]
fn a_wrong_pin_is_refused_before_any_data() {
    let ca = new_ca("ca 1");
    let outcome = connect_pinned(&new_ca("ca 1").spki_pin(), &issued(&ca, &server_leaf()));
    let refusal = outcome.client_refusal();
    assert_contains(&refusal, "PinMismatch");
    assert_contains(&refusal, &ca.spki_pin());
    assert!(outcome.server.is_err(), "the server receives an alert");
}

#[test]
fn presenting_the_pinned_ca_is_not_enough() {
    // The CA certificate is public, so an attacker can present it, but it did not sign the attacker's leaf. The
    // attacker's CA has the same name, so that only the signature differs.
    let (ca, attacker) = (new_ca("ca 1"), new_ca("ca 1"));
    let mut material = issued(&attacker, &server_leaf());
    material.cert_chain_pem.push_str(ca.cert_pem());
    let outcome = connect_pinned(&ca.spki_pin(), &material);
    assert_contains(&outcome.client_refusal(), "BadSignature");

    // Leaf, the attacker's CA, the pinned CA: still not signed by the pinned one.
    let mut material = issued(&attacker, &server_leaf());
    material.cert_chain_pem.push_str(attacker.cert_pem());
    material.cert_chain_pem.push_str(ca.cert_pem());
    let outcome = connect_pinned(&ca.spki_pin(), &material);
    outcome.client_refusal();
}

#[test]
fn an_enrolled_agent_cannot_pose_as_the_server() {
    let ca = new_ca("ca 1");
    let leaf = Leaf {
        names: server_leaf().names,
        ..agent_leaf()
    };
    let outcome = connect_pinned(&ca.spki_pin(), &issued(&ca, &leaf));
    assert_contains(&outcome.client_refusal(), "InvalidPurpose");
}

#[test]
fn a_pin_of_the_servers_own_key_is_refused() {
    let ca = new_ca("ca 1");
    let material = issued(&ca, &server_leaf());
    let pin = spki_pin_of_cert_pem(&material.cert_chain_pem).unwrap();
    let outcome = connect_pinned(&pin, &material);
    assert_contains(&outcome.client_refusal(), "server's own");
}

#[test]
fn a_pin_of_a_leaf_in_the_chain_is_refused() {
    let ca = new_ca("ca 1");
    let other = ca.issue(&agent_leaf(), now()).unwrap();
    let mut material = issued(&ca, &server_leaf());
    material.cert_chain_pem.push_str(&other.issued.cert_pem);
    material.cert_chain_pem.push_str(ca.cert_pem());
    let pin = spki_pin_of_cert_pem(&other.issued.cert_pem).unwrap();
    let outcome = connect_pinned(&pin, &material);
    assert_contains(&outcome.client_refusal(), "not a CA");
}

#[test]
fn names_and_dates_are_still_checked() {
    let ca = new_ca("ca 1");
    let client = || pinned_client_config(&ca.spki_pin()).unwrap();
    let server = |leaf: &Leaf| enroll_server_config(&issued(&ca, leaf)).unwrap();
    for host in ["other.example", "10.0.0.10", "10.0.0.2"] {
        let refusal = connect(client(), server(&server_leaf()), host).client_refusal();
        assert_contains(&refusal, "NotValidForName");
    }

    let old = ca.issue(&server_leaf(), now() - DAY * 3).unwrap();
    let server = enroll_server_config(&material(&old, &[&ca])).unwrap();
    let refusal = connect(client(), server, HOST).client_refusal();
    assert_contains(&refusal, "Expired");
}

#[test]
fn an_expired_or_future_ca_is_refused() {
    for (name, then, expected) in [
        ("old", now() - DAY * 10, "has expired"),
        ("new", now() + DAY, "not valid yet"),
    ] {
        let ca = quorate_pki::Ca::create(name, DAY, then).unwrap();
        let pair = ca.issue(&server_leaf(), then).unwrap();
        let outcome = connect_pinned(&ca.spki_pin(), &material(&pair, &[&ca]));
        assert_contains(&outcome.client_refusal(), expected);
    }
}

#[test]
fn a_pinned_client_is_refused_on_the_main_port() {
    let ca = new_ca("ca 1");
    let mut material = issued(&ca, &server_leaf());
    material.cert_chain_pem.push_str(ca.cert_pem());
    let outcome = connect(
        pinned_client_config(&ca.spki_pin()).unwrap(),
        mutual_server_config(&material, None).unwrap(),
        HOST,
    );
    assert_contains(&outcome.server_refusal(), "NoCertificatesPresented");
}

#[test]
fn malformed_pins_and_certificates() {
    let pin = new_ca("ca 1").spki_pin();
    assert_eq!(pin.len(), 7 + 64);
    assert!(pinned_client_config(&pin.to_uppercase()).is_err());
    assert!(pinned_client_config(&pin[..70]).is_err());
    assert!(pinned_client_config("").is_err());
    assert!(spki_pin_of_cert_der(b"no certificate").is_err());
    assert!(spki_pin_of_cert_pem("").is_err());
    let two = format!("{}{}", new_ca("a").cert_pem(), new_ca("b").cert_pem());
    assert!(spki_pin_of_cert_pem(&two).is_err());
    let both = Leaf {
        usage: Usage::Both,
        ..server_leaf()
    };
    let ca = new_ca("ca 1");
    connect_pinned(&ca.spki_pin(), &issued(&ca, &both)).assert_ok();
}
