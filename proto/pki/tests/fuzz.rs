//! Fuzzes the PEM and DER parsers: they never panic, and never accept modified signed data.

#[path = "../../src/fuzz.rs"]
mod fuzz;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use quorate_pki::*;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer;

struct Fixtures {
    ca: Ca,
    leaf_pem: String,
    key_pem: String,
    request_pem: String,
}

/// Created once, because generating keys takes longer than a test case.
static FIXTURES: LazyLock<Fixtures> = LazyLock::new(|| {
    let now = SystemTime::now();
    let day = Duration::from_secs(86_400);
    let ca = Ca::create("ours", day, now).expect("a CA");
    let issued = ca.issue(&leaf(), now).expect("a leaf");
    Fixtures {
        ca,
        leaf_pem: issued.issued.cert_pem,
        key_pem: issued.key_pem.to_string(),
        request_pem: KeyRequest::generate().expect("a request").csr_pem,
    }
});

fn leaf() -> Leaf {
    let identity = Identity::new(Role::Agent, "n1").expect("an identity");
    Leaf {
        organization: vec!["o".to_owned()],
        names: vec![
            Name::parse("n1.example").expect("a name"),
            Name::parse("10.0.0.1").expect("a name"),
        ],
        uri: Some(identity.to_uri()),
        ..Leaf::new("n1", Usage::Both, Duration::from_secs(3_600))
    }
}

fn signed_part(request: &[u8]) -> &[u8] {
    let (_, request) = X509CertificationRequest::from_der(request).expect("a request");
    request.certification_request_info.raw
}

fn der(pem: &str) -> Vec<u8> {
    CertificateDer::from_pem_slice(pem.as_bytes())
        .expect("PEM")
        .to_vec()
}

proptest! {
    #![proptest_config(fuzz::config())]

    #[test]
    fn fuzz_pem(text in fuzz::damaged_text(&[
        &FIXTURES.leaf_pem, &FIXTURES.key_pem, &FIXTURES.request_pem, FIXTURES.ca.cert_pem(),
    ])) {
        let _ = inspect_pem(&text);
        let _ = spki_pin_of_cert_pem(&text);
        let _ = Ca::load(&text, &FIXTURES.key_pem);
        // The error must not quote the rejected key.
        if let Err(error) = Ca::load(FIXTURES.ca.cert_pem(), &text) {
            let line = FIXTURES.key_pem.lines().nth(1).expect("the key's text");
            let message = format!("{error} {error:?}");
            prop_assert!(!message.contains(&line[..40]));
        }
    }

    #[test]
    fn fuzz_der(bytes in fuzz::damaged(vec![der(&FIXTURES.leaf_pem), der(FIXTURES.ca.cert_pem())])) {
        let _ = inspect_der(&bytes);
        let _ = spki_pin_of_cert_der(&bytes);
        let _ = Identity::from_cert_der(&bytes);
    }

    /// A CSR whose signed part was modified is never signed. The parser may tolerate changes outside that part, which
    /// do not affect the key.
    #[test]
    fn fuzz_requests(bytes in fuzz::damaged(vec![
        CertificateSigningRequestDer::from_pem_slice(FIXTURES.request_pem.as_bytes()).expect("PEM").to_vec(),
    ])) {
        let original = CertificateSigningRequestDer::from_pem_slice(FIXTURES.request_pem.as_bytes()).expect("PEM");
        let text = pem("CERTIFICATE REQUEST", &bytes);
        let signed = FIXTURES.ca.sign_request(&text, &leaf(), SystemTime::now());
        if let Ok(issued) = signed {
            let info = &inspect_pem(&issued.cert_pem).expect("ours")[0];
            prop_assert!(!info.is_ca);
            prop_assert_eq!(&info.uris, &[leaf().uri.expect("set")]);
            prop_assert!(signed_part(&bytes) == signed_part(&original), "a changed request was signed");
        }
    }

    #[test]
    fn fuzz_names(text in fuzz::text()) {
        if let Ok(name) = Name::parse(&text) {
            let written = match name {
                Name::Ip(ip) => ip.to_string(),
                Name::Dns(host) => host,
            };
            let plain = |b: u8| b.is_ascii_alphanumeric() || b"-._*:".contains(&b);
            prop_assert!(!written.is_empty() && written.len() <= 253 && written.bytes().all(plain), "{:?}", written);
        }
        if let Ok(identity) = Identity::new(Role::Agent, &text) {
            let uri = identity.to_uri();
            prop_assert!(uri.bytes().all(|b| b.is_ascii_graphic()) && uri.matches('/').count() == 4, "{}", uri);
        }
    }
}

fn pem(label: &str, bytes: &[u8]) -> String {
    let body = STANDARD.encode(bytes);
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}
