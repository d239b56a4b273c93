//! Tests issuing one member's certificates in a temporary directory.

use super::*;
use crate::testing::fixtures::{leaf, node_named};
use crate::testing::temp_root::{mode, temp_paths};
use quorate_pki::inspect_pem;
use quorate_proto::v1::Endpoint;

fn cluster(id: &str) -> ClusterConfig {
    ClusterConfig {
        id: id.into(),
        endpoint: Some(Endpoint::new("etcd.example", 2379)),
        extra_names: vec!["2001:db8::9".into()],
        ..ClusterConfig::default()
    }
}

#[test]
fn issues_and_reissues_a_members_certificates() {
    let (_root, paths) = temp_paths();
    let one = cluster("one");
    let address = IpAddr::from([10, 0, 0, 1]);
    assert!(load(&paths, &one).unwrap().is_none());
    assert_eq!(
        required(&paths, &one).unwrap_err().code,
        "authority-missing"
    );
    create(&paths, &one).unwrap();
    let ca = required(&paths, &one).unwrap();
    let other = load(&paths, &cluster("two")).unwrap_err();
    assert_eq!(other.code, "authority-of-another-cluster");

    ensure(&paths, &ca, &one, &node_named("n1"), address).unwrap();
    let folder = paths.etcd_pki();
    let read = |file: &str| files::read_text(&folder.join(file)).unwrap();
    for file in ["server", "peer"] {
        let info = inspect_pem(&read(&format!("{file}.crt")))
            .unwrap()
            .remove(0);
        for name in [
            "n1",
            "localhost",
            "127.0.0.1",
            "::1",
            "10.0.0.1",
            "etcd.example",
            "2001:db8::9",
        ] {
            assert!(info.covers(&Name::parse(name).unwrap()), "{name}");
        }
        assert_eq!(mode(&folder.join(format!("{file}.key"))), 0o640);
    }
    for secret in ["ca.key", "client.key"] {
        assert_eq!(mode(&folder.join(secret)), 0o600, "{secret}");
    }
    assert_eq!(mode(&folder), 0o750);

    // Valid certificates are kept. A changed address or a mismatched key causes a reissue.
    let before = read("server.crt");
    ensure(&paths, &ca, &one, &node_named("n1"), address).unwrap();
    assert_eq!(read("server.crt"), before);
    let new_address = IpAddr::from([10, 0, 0, 9]);
    ensure(&paths, &ca, &one, &node_named("n1"), new_address).unwrap();
    let moved = read("server.crt");
    assert_ne!(moved, before);
    std::fs::write(folder.join("server.key"), read("peer.key")).unwrap();
    ensure(&paths, &ca, &one, &node_named("n1"), new_address).unwrap();
    assert_ne!(read("server.crt"), moved);
}

#[test]
fn a_certificate_close_to_expiry_is_reissued() {
    let begin = SystemTime::now();
    let ca = Ca::create("ca", 10 * YEAR, begin).unwrap();
    let leaf = leaf("n1", &[], Usage::Client, LEAF_VALIDITY);
    let pair = ca.issue(&leaf, begin).unwrap();
    let good = |now| is_current(&pair.issued.cert_pem, &pair.key_pem, &ca, &leaf, now);
    assert!(good(begin));
    assert!(good(begin + YEAR / 2));
    assert!(!good(begin + YEAR / 4 * 3));
    assert!(!is_current("", "", &ca, &leaf, begin));
}
