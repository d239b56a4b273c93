//! Reissuing certificates that kubeadm created.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use common::{DAY, assert_contains, names, new_ca, now, openssl};
use quorate_pki::{Ca, Leaf, Usage, inspect_pem, pair_matches, signed_by};

#[test]
fn keeps_subject_usages_and_key() {
    let ca = new_ca("kubernetes");
    for (usage, expected) in [
        (Usage::Server, (true, false)),
        (Usage::Client, (false, true)),
        (Usage::Both, (true, true)),
    ] {
        let leaf = Leaf {
            organization: vec!["system:masters".into()],
            names: names(&["kubernetes", "10.0.0.1"]),
            ..Leaf::new("kube-apiserver", usage, DAY)
        };
        let old = ca.issue(&leaf, now()).unwrap();
        let wanted = names(&["kubernetes", "10.0.0.1", "10.0.0.10", "fd00::1"]);
        let new = ca
            .reissue(&old.issued.cert_pem, &old.key_pem, &wanted, DAY * 2, now())
            .unwrap();
        let info = inspect_pem(&new.issued.cert_pem).unwrap().remove(0);
        assert_eq!(info.names, wanted);
        assert_eq!(info.subject, "O=system:masters, CN=kube-apiserver");
        assert!(pair_matches(&new.issued.cert_pem, &new.key_pem));
        // A matching key is kept. A mismatched or missing key is replaced.
        assert_eq!(*new.key_pem, *old.key_pem);
        for lost in [&*ca.issue(&leaf, now()).unwrap().key_pem, ""] {
            let fresh = ca
                .reissue(&old.issued.cert_pem, lost, &wanted, DAY, now())
                .unwrap();
            assert!(pair_matches(&fresh.issued.cert_pem, &fresh.key_pem));
            assert!(*fresh.key_pem != *old.key_pem && *fresh.key_pem != *lost);
        }
        assert!(signed_by(&new.issued.cert_pem, ca.cert_pem()).unwrap());
        let ssl = openssl();
        ssl.write("c", &new.issued.cert_pem);
        let text = ssl.run("x509 -in c -noout -ext extendedKeyUsage");
        let sides = (text.contains("Server Auth"), text.contains("Client Auth"));
        assert_eq!(sides, expected);
    }
}

/// kubeadm uses RSA keys by default.
#[test]
fn keeps_an_rsa_key_and_its_usages() {
    let ssl = openssl();
    let extensions = "basicConstraints=critical,CA:true\nkeyUsage=critical,digitalSignature,keyEncipherment,keyCertSign\n";
    ssl.write("ca.ext", extensions);
    let extensions = "keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=serverAuth\nbasicConstraints=critical,CA:false\nsubjectAltName=DNS:kubernetes\n";
    ssl.write("leaf.ext", extensions);
    for command in [
        "genrsa -traditional -out ca.key 2048",
        "req -new -key ca.key -subj /CN=kubernetes -out ca.csr",
        "x509 -req -in ca.csr -signkey ca.key -days 30 -extfile ca.ext -out ca.crt",
        "genrsa -traditional -out leaf.key 2048",
        "req -new -key leaf.key -subj /CN=kube-apiserver -out leaf.csr",
        "x509 -req -in leaf.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 9 -extfile leaf.ext -out leaf.crt",
    ] {
        ssl.run(command);
    }
    assert!(ssl.read("ca.key").contains("BEGIN RSA PRIVATE KEY"));
    let ca = Ca::load(&ssl.read("ca.crt"), &ssl.read("ca.key")).unwrap();
    let wanted = names(&["kubernetes", "lb.example"]);
    let new = ca
        .reissue(
            &ssl.read("leaf.crt"),
            &ssl.read("leaf.key"),
            &wanted,
            DAY,
            now(),
        )
        .unwrap();
    assert_eq!(*new.key_pem, ssl.read("leaf.key"));
    ssl.write("new.crt", &new.issued.cert_pem);
    let text = ssl.run("x509 -in new.crt -noout -ext keyUsage");
    assert_contains(&text, "Digital Signature, Key Encipherment");
    ssl.run("verify -purpose sslserver -verify_hostname lb.example -CAfile ca.crt new.crt");
}

#[test]
fn a_certificate_without_extended_key_usage_is_refused() {
    let ca = new_ca("ca");
    let wrong = ca.reissue(ca.cert_pem(), ca.key_pem(), &[], DAY, now());
    assert!(wrong.is_err());
    assert!(ca.reissue("", "", &[], DAY, now()).is_err());
}
