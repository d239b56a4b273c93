//! Loading CAs that other tools created, and verifying quorate's certificates with OpenSSL.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use common::*;
use quorate_pki::{Ca, TlsMaterial, inspect_pem, pair_matches, signed_by};

const P256_KEY: &str = "ecparam -name prime256v1 -genkey -noout -out ca.key";

/// The `openssl` command that generates a key, and a marker in its PEM.
const KEYS: &[(&str, &str)] = &[
    ("genrsa -traditional -out ca.key 2048", "RSA PRIVATE KEY"),
    (
        "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072 -out ca.key",
        "BEGIN PRIVATE KEY",
    ),
    (P256_KEY, "EC PRIVATE KEY"),
    (
        "ecparam -name prime256v1 -genkey -out ca.key",
        "EC PARAMETERS",
    ),
    (
        "ecparam -name secp384r1 -genkey -noout -out ca.key",
        "EC PRIVATE KEY",
    ),
    (
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ca.key",
        "BEGIN PRIVATE KEY",
    ),
    (
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out ca.key",
        "BEGIN PRIVATE KEY",
    ),
    (
        "genpkey -algorithm ED25519 -out ca.key",
        "BEGIN PRIVATE KEY",
    ),
];

// The usages kubeadm gives its CAs.
const KUBEADM: &str = "-addext basicConstraints=critical,CA:TRUE \
    -addext keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign";

fn make_ca(ssl: &common::Openssl, key: &str, subject: &str, extensions: &str) -> (String, String) {
    ssl.run(key);
    ssl.write("empty.cnf", "[req]\ndistinguished_name=dn\n[dn]\n");
    ssl.run(&format!(
        "req -x509 -new -config empty.cnf -key ca.key -subj {subject} -days 30 \
             -out ca.crt {extensions}"
    ));
    (ssl.read("ca.crt"), ssl.read("ca.key"))
}

#[test]
fn every_kind_of_key_fits_only_its_ca_and_signs_what_openssl_verifies() {
    let (other, _) = make_ca(&openssl(), KEYS[0].0, "/CN=one", KUBEADM);
    for (command, marker) in KEYS {
        let ssl = openssl();
        let (cert, key) = make_ca(&ssl, command, "/CN=kubernetes", KUBEADM);
        assert!(key.contains(marker), "{command}");
        let ca = Ca::load(&cert, &key).unwrap_or_else(|e| panic!("{command}: {e}"));
        assert_eq!(ca.key_pem().as_str(), key);
        assert!(pair_matches(&cert, &key), "{command}");
        let error = Ca::load(&other, &key).unwrap_err();
        assert!(error.to_string().contains("CN=one"), "{command}: {error}");
        assert!(!pair_matches(&other, &key), "{command}");

        let pair = ca.issue(&server_leaf(), now() + DAY).unwrap();
        ssl.write("leaf.crt", &pair.issued.cert_pem);
        let at = (now() + DAY)
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap()
            .as_secs();
        ssl.run(&format!(
            "verify -x509_strict -attime {at} -CAfile ca.crt -purpose sslserver \
                 -verify_hostname coordinator.example -verify_ip 10.0.0.1 leaf.crt"
        ));
        assert!(
            signed_by(&pair.issued.cert_pem, &cert).unwrap(),
            "{command}"
        );
        assert_eq!(ca.spki_pin(), pin_by_openssl(&ssl), "{command}");
        // kubeadm's CAs may not sign revocation lists, and one they sign would be refused.
        assert!(ca.revocation_list(&[], now(), now() + DAY).is_err());

        let server = issued(&ca, &server_leaf());
        let agent = issued(&ca, &agent_leaf());
        let outcome = connect_mutual(&agent, &server);
        assert!(outcome.is_ok(), "{command}: {outcome:?}");
    }
}

/// The command in kubeadm's documentation for `--discovery-token-ca-cert-hash`.
fn pin_by_openssl(ssl: &common::Openssl) -> String {
    let public = ssl.run("x509 -pubkey -noout -in ca.crt");
    ssl.write("ca.pub", &public);
    ssl.run("pkey -pubin -in ca.pub -outform der -out ca.der");
    let digest = ssl.run("dgst -sha256 -hex ca.der");
    format!("sha256:{}", digest.rsplit(' ').next().unwrap().trim())
}

#[test]
fn our_own_ca_and_leaves_verify_with_openssl() {
    let ssl = openssl();
    let ca = new_ca("quorate ca 1");
    ssl.write("ca.crt", ca.cert_pem());
    for (leaf, purpose) in [(server_leaf(), "sslserver"), (agent_leaf(), "sslclient")] {
        let pair = ca.issue(&leaf, now()).unwrap();
        ssl.write("leaf.crt", &pair.issued.cert_pem);
        ssl.run(&format!(
            "verify -x509_strict -CAfile ca.crt -purpose {purpose} leaf.crt"
        ));
    }
    assert_eq!(ca.spki_pin(), pin_by_openssl(&ssl));
    let text = ssl.run("x509 -in ca.crt -noout -text");
    assert_contains(&text, "CA:TRUE, pathlen:0");
}

#[test]
fn the_right_certificate_of_a_bundle_is_taken() {
    let old = new_ca("ca 1");
    let new = new_ca("ca 2");
    let bundle = format!("# trusted\n{}\n{}", old.cert_pem(), new.cert_pem());
    for ca in [&old, &new] {
        let loaded = Ca::load(&bundle, ca.key_pem()).unwrap();
        assert_eq!(loaded.cert_pem(), ca.cert_pem());
        let pair = loaded.issue(&agent_leaf(), now()).unwrap();
        assert!(signed_by(&pair.issued.cert_pem, ca.cert_pem()).unwrap());
        assert!(signed_by(&pair.issued.cert_pem, &bundle).unwrap());
    }
    assert_eq!(inspect_pem(&bundle).unwrap().len(), 2);
    let leaf = old.issue(&agent_leaf(), now()).unwrap().issued.cert_pem;
    assert!(!signed_by(&leaf, new.cert_pem()).unwrap());
    // The same name is not the same CA.
    assert!(!signed_by(&leaf, new_ca("ca 1").cert_pem()).unwrap());
    assert!(!signed_by(&leaf, &leaf).unwrap());
}

#[test]
fn a_ca_subject_is_preserved_or_refused() {
    let ssl = openssl();
    for (subject, usable) in [
        ("/C=DE/O=Example/OU=Infra/CN=K\u{fc}be", true),
        ("/CN=etcd-ca", true),
        ("/OU=one/OU=two/CN=ca", false),
        ("/CN=a+O=b -multivalue-rdn", false),
    ] {
        let extensions = format!("-utf8 {KUBEADM}");
        let (cert, key) = make_ca(&ssl, P256_KEY, subject, &extensions);
        let loaded = Ca::load(&cert, &key);
        assert_eq!(loaded.is_ok(), usable, "{subject}: {loaded:?}");
        if let Ok(ca) = loaded {
            let pair = ca.issue(&agent_leaf(), now()).unwrap();
            ssl.write("leaf.crt", &pair.issued.cert_pem);
            ssl.run("verify -CAfile ca.crt leaf.crt");
        }
    }
}

#[test]
fn non_ca_certificates_are_refused() {
    let ssl = openssl();
    for extensions in [
        "-addext basicConstraints=CA:FALSE",
        "-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,digitalSignature",
        "-addext subjectAltName=DNS:host",
    ] {
        let (cert, key) = make_ca(&ssl, P256_KEY, "/CN=x", extensions);
        let error = Ca::load(&cert, &key).unwrap_err();
        assert!(
            error.to_string().contains("not a CA"),
            "{extensions}: {error}"
        );
    }
}

#[test]
fn unusable_keys_are_explained() {
    let ssl = openssl();
    let (cert, key) = make_ca(&ssl, P256_KEY, "/CN=x", KUBEADM);
    ssl.run("pkcs8 -topk8 -in ca.key -out enc.key -passout pass:secret");
    ssl.run("genrsa -out small.key 1024");
    ssl.run("ecparam -name secp521r1 -genkey -noout -out large.key");
    for (file, expected) in [
        ("enc.key", "no unencrypted private key"),
        ("ca.crt", "no unencrypted private key"),
        ("small.key", "unsupported private key"),
        ("large.key", "unsupported private key"),
    ] {
        let text = ssl.read(file);
        let error = Ca::load(&cert, &text).unwrap_err().to_string();
        assert!(error.contains(expected), "{file}: {error}");
    }
    assert!(Ca::load("", &key).is_err());
}

#[test]
fn tls_accepts_kubeadms_key_formats() {
    let ca = new_ca("ca 1");
    let ssl = openssl();
    for (command, marker) in KEYS {
        ssl.run(command);
        ssl.run("req -new -key ca.key -subj /CN=x -out r.pem");
        if command.contains("ED25519") {
            continue;
        }
        let issued = ca
            .sign_request(&ssl.read("r.pem"), &agent_leaf(), now())
            .unwrap();
        let key_pem = ssl.read("ca.key");
        assert!(key_pem.contains(marker));
        let agent = TlsMaterial {
            cert_chain_pem: issued.cert_pem,
            key_pem: key_pem.into(),
            ca_bundle_pem: ca.cert_pem().to_owned(),
        };
        let server = common::issued(&ca, &server_leaf());
        let outcome = connect_mutual(&agent, &server);
        assert!(outcome.is_ok(), "{command}: {outcome:?}");
    }
}
