//! Mutual TLS.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use common::*;
use quorate_pki::{
    Ca, Identity, Leaf, Role, TlsMaterial, Usage, client_config, enroll_server_config,
    mutual_server_config, plain_https_client_config, provider,
};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

fn both_servers(ca: &Ca) -> [ServerConfig; 2] {
    let material = issued(ca, &server_leaf());
    [
        mutual_server_config(&material, None),
        enroll_server_config(&material),
    ]
    .map(Result::unwrap)
}

#[test]
fn both_sides_are_known_and_the_role_is_readable() {
    let ca = new_ca("ca 1");
    let outcome = connect_mutual(&issued(&ca, &agent_leaf()), &issued(&ca, &server_leaf()));
    outcome.assert_ok();
    assert_eq!(outcome.alpn.as_deref(), Some(b"h2".as_slice()));
    let identity = Identity::from_cert_der(&outcome.peer.unwrap()).unwrap();
    assert_eq!(
        (identity.role, identity.id.as_str()),
        (Role::Agent, "node-1")
    );
}

#[test]
fn nothing_is_resumed() {
    let ca = new_ca("ca 1");
    for config in both_servers(&ca) {
        assert_eq!(config.send_tls13_tickets, 0);
        assert_eq!(config.max_early_data_size, 0);
        assert!(!config.session_storage.can_cache());
        assert!(!config.ticketer.enabled());
    }
}

#[test]
fn no_client_certificate_is_refused() {
    let ca = new_ca("ca 1");
    let outcome = connect(
        plain_https_client_config(ca.cert_pem(), None).unwrap(),
        mutual_server_config(&issued(&ca, &server_leaf()), None).unwrap(),
        HOST,
    );
    assert_contains(&outcome.server_refusal(), "NoCertificatesPresented");
    assert!(format!("{:?}", outcome.client).contains("CertificateRequired"));
}

#[test]
fn foreign_cas_are_refused_in_both_directions() {
    let ca = new_ca("ca 1");
    let foreign = new_ca("foreign");
    let agent = issued_trusting(&foreign, &agent_leaf(), &[&ca]);
    let server = issued(&ca, &server_leaf());
    // The client also picks its certificate by the CAs the server names, and sends none.
    let refusal = connect_mutual(&agent, &server).server_refusal();
    assert!(
        refusal.contains("UnknownIssuer") || refusal.contains("NoCertificatesPresented"),
        "{refusal}"
    );

    // Same name, other key: the client is sure to send it, and the signature decides.
    let agent = issued_trusting(&new_ca("ca 1"), &agent_leaf(), &[&ca]);
    let outcome = connect_mutual(&agent, &server);
    assert_contains(&outcome.server_refusal(), "BadSignature");

    let agent = issued(&foreign, &agent_leaf());
    let outcome = connect_mutual(&agent, &server);
    assert_contains(&outcome.client_refusal(), "UnknownIssuer");
}

#[test]
fn expired_and_future_certificates_are_refused() {
    let ca = new_ca("ca 1");
    let server = issued(&ca, &server_leaf());
    for (at, expected) in [(now() - DAY * 3, "Expired"), (now() + DAY, "NotValidYet")] {
        let agent = material(&ca.issue(&agent_leaf(), at).unwrap(), &[&ca]);
        let outcome = connect_mutual(&agent, &server);
        assert_contains(&outcome.server_refusal(), expected);

        let old = material(&ca.issue(&server_leaf(), at).unwrap(), &[&ca]);
        let outcome = connect_mutual(&issued(&ca, &agent_leaf()), &old);
        assert_contains(&outcome.client_refusal(), expected);
    }
}

#[test]
fn the_extended_key_usage_is_enforced() {
    let ca = new_ca("ca 1");
    let wrong_client = Leaf {
        usage: Usage::Server,
        ..agent_leaf()
    };
    let outcome = connect_mutual(&issued(&ca, &wrong_client), &issued(&ca, &server_leaf()));
    assert_contains(&outcome.server_refusal(), "InvalidPurpose");

    let wrong_server = Leaf {
        usage: Usage::Client,
        ..server_leaf()
    };
    let outcome = connect_mutual(&issued(&ca, &agent_leaf()), &issued(&ca, &wrong_server));
    assert_contains(&outcome.client_refusal(), "InvalidPurpose");
}

#[test]
fn a_leaf_cannot_sign() {
    let ca = new_ca("ca 1");
    let agent = ca.issue(&agent_leaf(), now()).unwrap();
    let error = Ca::load(&agent.issued.cert_pem, &agent.key_pem).unwrap_err();
    assert!(error.to_string().contains("not a CA"), "{error}");
}

#[test]
fn old_and_new_ca_side_by_side() {
    let old = new_ca("ca 1");
    let new = new_ca("ca 2");
    for (issuer_of_agent, issuer_of_server) in [(&old, &new), (&new, &old)] {
        let agent = issued_trusting(issuer_of_agent, &agent_leaf(), &[&old, &new]);
        let server = issued_trusting(issuer_of_server, &server_leaf(), &[&old, &new]);
        connect_mutual(&agent, &server).assert_ok();
    }
}

#[test]
fn tls_1_2_is_refused() {
    let ca = new_ca("ca 1");
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(ca.cert_pem().as_bytes()).unwrap())
        .unwrap();
    let old = || {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS12])
            .unwrap()
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        config
    };
    for server in both_servers(&ca) {
        let refusal = connect(old(), server, HOST).server_refusal();
        assert_contains(&refusal, "PeerIncompatible");
    }
}

fn foreign_server(
    material: &TlsMaterial,
    version: &'static rustls::SupportedProtocolVersion,
) -> ServerConfig {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            CertificateDer::pem_slice_iter(material.cert_chain_pem.as_bytes())
                .collect::<Result<_, _>>()
                .unwrap(),
            PrivateKeyDer::from_pem_slice(material.key_pem.as_bytes()).unwrap(),
        )
        .unwrap()
}

#[test]
fn only_the_probe_speaks_tls_1_2() {
    let ca = new_ca("ca 1");
    let material = issued(&ca, &server_leaf());
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let probe = plain_https_client_config(ca.cert_pem(), None).unwrap();
        let outcome = connect(probe, foreign_server(&material, version), HOST);
        outcome.assert_ok();
        assert_eq!(outcome.alpn, None);
    }
    for client in [
        client_config(&issued(&ca, &agent_leaf())).unwrap(),
        quorate_pki::pinned_client_config(&ca.spki_pin()).unwrap(),
    ] {
        let server = foreign_server(&material, &rustls::version::TLS12);
        connect(client, server, HOST).client_refusal();
    }
}

#[test]
fn the_probe_can_present_a_client_certificate() {
    let ca = new_ca("etcd-ca");
    let agent = ca.issue(&agent_leaf(), now()).unwrap();
    let mut server = mutual_server_config(&issued(&ca, &server_leaf()), None).unwrap();
    server.alpn_protocols.clear();
    let probe = plain_https_client_config(
        ca.cert_pem(),
        Some((&agent.issued.cert_pem, &agent.key_pem)),
    )
    .unwrap();
    assert!(connect(probe, server, HOST).is_ok());
}

#[test]
fn invalid_material_is_refused_when_configured() {
    let ca = new_ca("ca 1");
    let good = issued(&ca, &server_leaf());
    let mut damaged = vec![good; 4];
    damaged[0].key_pem = issued(&ca, &server_leaf()).key_pem;
    damaged[1].ca_bundle_pem.clear();
    damaged[2].cert_chain_pem = "nothing".to_owned();
    damaged[3].cert_chain_pem.truncate(200);
    for bad in &damaged {
        for error in [
            mutual_server_config(bad, None).err(),
            client_config(bad).err(),
        ] {
            let text = format!("{error:?} {bad:?}");
            assert!(error.is_some(), "{text}");
            let secret = bad.key_pem.lines().nth(1).unwrap();
            assert!(!text.contains(secret), "the error contains the key");
        }
    }
}
