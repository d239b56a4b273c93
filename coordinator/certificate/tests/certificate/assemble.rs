//! The choice of the leaf and its chain, and their dates.

use std::time::SystemTime;

use quorate_certificate::{Certificate, Error, assemble};

use crate::{DAY, HOST, assert_says, cat, text};

fn of(names: &str, host: &str) -> Result<Certificate, Error> {
    let mut texts: Vec<_> = names.split(' ').map(text).collect();
    let result = assemble(&texts, host);
    texts.reverse();
    assert_eq!(assemble(&texts, host), result, "{names}");
    result
}

#[test]
fn chains_are_ordered() {
    for (given, host, chain) in [
        (
            "root.crt leaf.key old.crt int.crt leaf.crt int.crt",
            HOST,
            "leaf.crt int.crt root.crt",
        ),
        (
            "leaf.key other.key earlier.crt wild.crt client.crt leaf.crt",
            HOST,
            "leaf.crt",
        ),
        (
            "leaf.key leaf.crt short.crt impostor.crt int.crt",
            "APP.example.com",
            "leaf.crt int.crt",
        ),
        (
            "leaf.key leaf.crt int.crt cross.crt old.crt root.crt",
            HOST,
            "leaf.crt int.crt root.crt",
        ),
        (
            "leaf.key leaf.crt int.crt cross.crt old.crt",
            HOST,
            "leaf.crt int.crt cross.crt old.crt",
        ),
        ("leaf.key wild.crt", "a.wild.example", "wild.crt"),
        ("leaf.key wild.crt", "192.0.2.1", "wild.crt"),
        ("leaf.key self.crt root.crt", HOST, "self.crt"),
        ("rsa.key rsa.crt int.crt", HOST, "rsa.crt int.crt"),
        ("p384.key p384.crt int.crt", HOST, "p384.crt int.crt"),
        (
            "leaf.key rsa-ca.crt by-pss.crt",
            HOST,
            "by-pss.crt rsa-ca.crt",
        ),
        (
            "leaf.key rsa-ca.crt by-sha512.crt",
            HOST,
            "by-sha512.crt rsa-ca.crt",
        ),
        (
            "leaf.key small-ca.crt by-small.crt",
            HOST,
            "by-small.crt small-ca.crt",
        ),
        (
            "leaf.key p521-ca.crt p521-impostor.crt by-p521.crt",
            HOST,
            "by-p521.crt p521-ca.crt",
        ),
    ] {
        let made = of(given, host).unwrap_or_else(|e| panic!("{given}: {e}"));
        assert_eq!(made.chain_pem, cat(chain), "{given}");
        assert!(made.key_pem.starts_with("-----BEGIN PRIVATE KEY-----\n"));
        assert!(!format!("{made:?}").contains("PRIVATE"));
        assert_eq!(
            assemble(&[&made.chain_pem, &made.key_pem], host).unwrap(),
            made
        );
    }
}

#[test]
fn mistakes_are_explained() {
    for (given, host, part) in [
        ("leaf.crt", HOST, "no private key"),
        ("leaf.key", HOST, "no certificate"),
        ("leaf.crt other.key", HOST, "does not match"),
        ("leaf.crt rsa.key", HOST, "does not match"),
        ("leaf.crt int.crt int.key", HOST, "does not match"),
        ("chain.pem leaf.key", HOST, "only certificates of"),
        (
            "wild.crt leaf.key",
            "wild.example",
            "for *.wild.example, 192.0.2.1, not",
        ),
        ("wild.crt leaf.key", "a.b.wild.example", "not for a.b."),
        ("wild.crt leaf.key", "192.0.2.2", "not for 192.0.2.2"),
        ("leaf.crt leaf.key", "https://app", "not a host name"),
        ("bare.crt leaf.key", HOST, "common name"),
        ("client.crt leaf.key", HOST, "not for web servers"),
        ("small.crt small.key", HOST, "not supported"),
        ("ed.crt ed.key", HOST, "not supported"),
        ("leaf.crt leaf.key impostor.crt", HOST, "did not sign"),
        (
            "by-p521.crt leaf.key p521-impostor.crt",
            HOST,
            "did not sign",
        ),
        (
            "by-leaf.crt other.key leaf.crt",
            HOST,
            "not a certificate authority",
        ),
        (
            "leaf.crt leaf.key root.crt",
            HOST,
            "\"Issuing\", which is missing",
        ),
    ] {
        assert_says(&of(given, host).unwrap_err(), part);
    }
}

#[test]
fn only_the_leaf_and_its_intermediates_expire() {
    for (given, days, lacks_issuer, expired) in [
        ("leaf.crt", 100, true, "the certificate expired on 2"),
        ("self.crt", 100, false, "the certificate expired"),
        (
            "leaf.crt short.crt root.crt",
            20,
            false,
            "\"Issuing\" expired",
        ),
        (
            "leaf.crt int.crt cross.crt",
            100,
            false,
            "the certificate expired",
        ),
        (
            "leaf.crt int.crt cross.crt old.crt",
            100,
            false,
            "the certificate expired",
        ),
    ] {
        let made = of(&format!("leaf.key {given}"), HOST).unwrap();
        let now = SystemTime::now();
        let summary = made.summary().unwrap();
        assert_eq!(summary.lacks_issuer, lacks_issuer, "{given}");
        assert_eq!(
            summary.issuer,
            if given == "self.crt" {
                "app"
            } else {
                "Issuing"
            }
        );
        assert!((now + DAY * (days - 1)..=now + DAY * days).contains(&summary.not_after));
        assert_eq!(made.check_dates(summary.not_after), Ok(()));
        assert_says(
            &made.check_dates(now + DAY * (days + 1)).unwrap_err(),
            expired,
        );
        assert_says(
            &made.check_dates(now - DAY).unwrap_err(),
            "not valid before 2",
        );
    }
}
