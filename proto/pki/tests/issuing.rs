//! The contents of issued certificates.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

use std::time::{Duration, SystemTime};

use common::*;
use quorate_pki::{Ca, KeyRequest, Leaf, Name, Usage, inspect_pem, pair_matches, signed_by};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, IsCa, KeyPair, KeyUsagePurpose,
    SanType,
};

fn seconds(at: SystemTime) -> u64 {
    at.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

#[test]
fn requested_names_and_extensions_are_ignored() {
    let ca = new_ca("ca 1");
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["coordinator.example".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.distinguished_name.push(DnType::CommonName, "root");
    params
        .distinguished_name
        .push(DnType::OrganizationName, "system:masters");
    params.subject_alt_names.push(SanType::URI(
        "spiffe://quorate/admin/root".try_into().unwrap(),
    ));
    // An unknown extension is ignored too, and is not an error.
    params
        .custom_extensions
        .push(CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]));
    let csr = params.serialize_request(&key).unwrap().pem().unwrap();

    let issued = ca.sign_request(&csr, &agent_leaf(), now()).unwrap();
    let info = inspect_pem(&issued.cert_pem).unwrap().remove(0);
    assert!(!info.is_ca);
    assert_eq!(info.subject, "CN=node-1");
    assert_eq!(info.organization, Vec::<String>::new());
    assert_eq!(info.names, []);
    assert_eq!(info.uris, ["spiffe://quorate/agent/node-1"]);
    assert!(pair_matches(&issued.cert_pem, &key.serialize_pem()));
    let ssl = openssl();
    ssl.write("c.crt", &issued.cert_pem);
    let text = ssl.run("x509 -in c.crt -noout -text");
    assert_contains(&text, "CA:FALSE");
    assert!(!text.contains("CA:TRUE"), "{text}");
    assert!(!text.contains("Certificate Sign"), "{text}");
    assert!(!text.contains("1.2.3.4"), "{text}");
}

#[test]
fn the_requester_must_hold_the_key() {
    let ca = new_ca("ca 1");
    let request = KeyRequest::generate().unwrap();
    let sign = |csr: &str| ca.sign_request(csr, &agent_leaf(), now());
    assert!(sign(&request.csr_pem).is_ok());

    // Flip one bit in the last bytes, which are the signature.
    let mut lines: Vec<String> = request.csr_pem.lines().map(str::to_owned).collect();
    let last = lines.len() - 2;
    let changed = if lines[last].starts_with('A') {
        "B"
    } else {
        "A"
    };
    lines[last].replace_range(..1, changed);
    let error = sign(&lines.join("\n")).unwrap_err();
    assert!(error.to_string().contains("certificate request"), "{error}");

    for bad in [
        "",
        "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n",
        ca.cert_pem(),
        &"x".repeat(20_000),
    ] {
        assert!(sign(bad).is_err());
    }
}

#[test]
fn weak_and_unsupported_keys_are_refused() {
    let ca = new_ca("ca 1");
    let ssl = openssl();
    for (arguments, accepted) in [
        ("-newkey rsa:2048", true),
        ("-newkey rsa:1024", false),
        ("-newkey rsa:2048 -sha1", false),
        ("-newkey ec -pkeyopt ec_paramgen_curve:P-256", true),
        ("-newkey ec -pkeyopt ec_paramgen_curve:P-384", true),
        ("-newkey ec -pkeyopt ec_paramgen_curve:P-521", false),
        ("-newkey ec -pkeyopt ec_paramgen_curve:secp256k1", false),
        ("-newkey ed25519", false),
    ] {
        ssl.run(&format!(
            "req -new -nodes -subj /CN=x -keyout k.pem -out r.pem {arguments}"
        ));
        let csr = ssl.read("r.pem");
        let key = ssl.read("k.pem");
        let result = ca.sign_request(&csr, &agent_leaf(), now());
        assert_eq!(result.is_ok(), accepted, "{arguments}: {result:?}");
        if let Ok(issued) = result {
            assert!(pair_matches(&issued.cert_pem, &key), "{arguments}");
        }
    }
}

#[test]
fn a_kubernetes_leaf_reads_back() {
    let ca = new_ca("kubernetes");
    let leaf = Leaf {
        organization: vec![
            "system:nodes".to_owned(),
            "kubeadm:cluster-admins".to_owned(),
        ],
        names: names(&[
            "Kubernetes.Default",
            "10.96.0.1",
            "[fd00::1]",
            "kubernetes.default",
        ]),
        ..Leaf::new("kube-apiserver", Usage::Both, DAY)
    };
    let issued = ca.issue(&leaf, now()).unwrap();
    let info = inspect_pem(&issued.issued.cert_pem).unwrap().remove(0);
    assert_eq!(info.common_name, "kube-apiserver");
    assert_eq!(info.organization, leaf.organization);
    assert_eq!(
        info.names,
        names(&["kubernetes.default", "10.96.0.1", "fd00::1"])
    );
    assert_eq!(info.issuer, "CN=kubernetes");
    assert_eq!(
        (&info.serial, &info.fingerprint),
        (&issued.issued.serial, &issued.issued.fingerprint)
    );
    assert!(signed_by(&issued.issued.cert_pem, ca.cert_pem()).unwrap());
    assert!(pair_matches(&issued.issued.cert_pem, &issued.key_pem));
}

/// The certificate is issued by a member whose clock is two hours ahead.
#[test]
fn a_clusters_certificates_are_valid_elsewhere_at_once() {
    let ahead = now() + Duration::from_secs(2 * 3600);
    let ssl = openssl();
    for of_cluster in [true, false] {
        let mut ca = Ca::create("c", DAY * 100, now() - DAY * 50).unwrap();
        if of_cluster {
            ca = ca.of_cluster();
        }
        let made = ca.issue(&common::server_leaf(), ahead).unwrap();
        ssl.write("ca", ca.cert_pem());
        ssl.write("leaf", &made.issued.cert_pem);
        let verify = std::process::Command::new("openssl")
            .current_dir(&ssl.0)
            .args(["verify", "-CAfile", "ca", "leaf"])
            .output()
            .unwrap();
        assert_eq!(verify.status.success(), of_cluster, "{verify:?}");
        // Renewal counts from the time of issue, not from the start of validity.
        let info = inspect_pem(&made.issued.cert_pem).unwrap().remove(0);
        let off = ahead.duration_since(info.issued).unwrap();
        assert!(off < Duration::from_secs(1), "{off:?}");
    }
}

#[test]
fn invalid_leaves_are_refused() {
    let ca = new_ca("ca 1");
    let changes: [fn(&mut Leaf); 12] = [
        |leaf| leaf.common_name = String::new(),
        |leaf| leaf.common_name = "a\nb".into(),
        |leaf| leaf.common_name = "a".repeat(301),
        |leaf| leaf.organization = vec![String::new()],
        |leaf| leaf.organization = vec!["a".into(), "b".into(), "c".into()],
        |leaf| leaf.names = vec![Name::Dns("*.example.com".into())],
        |leaf| leaf.names = vec![Name::Dns("a b".into())],
        |leaf| leaf.uri = Some("no uri".into()),
        |leaf| leaf.uri = Some("spiffe://quorate/agent/\u{e4}".into()),
        |leaf| leaf.uri = Some(String::new()),
        |leaf| leaf.validity = Duration::ZERO,
        |leaf| leaf.validity = Duration::MAX,
    ];
    for change in changes {
        let mut leaf = agent_leaf();
        change(&mut leaf);
        assert!(ca.issue(&leaf, now()).is_err(), "{leaf:?}");
    }
}

#[test]
fn dates_stay_within_the_ca() {
    let start = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
    let ca = Ca::create("ca 1", DAY * 10, start).unwrap();
    let leaf = |validity| Leaf {
        validity,
        ..agent_leaf()
    };
    let skew = Duration::from_secs(300);

    let usual = ca.issue(&leaf(DAY), start + DAY).unwrap().issued;
    assert_eq!(usual.not_before, start + DAY - skew);
    assert_eq!(usual.not_after, start + DAY * 2);

    let long = ca.issue(&leaf(DAY * 100), start + DAY).unwrap().issued;
    assert_eq!(long.not_after, start + DAY * 10);

    // A certificate is never valid before its CA.
    let early = ca.issue(&leaf(DAY), start - skew).unwrap().issued;
    assert_eq!(early.not_before, start - skew);

    for at in [start + DAY * 10, start + DAY * 11, start - DAY * 3] {
        assert!(ca.issue(&leaf(DAY), at).is_err());
    }
    // Past 2050 the encoding of dates changes.
    let far = Ca::create("far", DAY * 365 * 40, start).unwrap();
    let issued = far.issue(&leaf(DAY * 365 * 35), start).unwrap().issued;
    assert_eq!(seconds(issued.not_after), seconds(start + DAY * 365 * 35));
    // Fractions of a second are dropped, not rounded up.
    let odd = far
        .issue(&leaf(DAY), start + Duration::from_millis(999))
        .unwrap();
    assert_eq!(odd.issued.not_after, start + DAY);
}

#[test]
fn the_same_key_twice_gets_two_serials() {
    let ca = new_ca("ca 1");
    let request = KeyRequest::generate().unwrap();
    let sign = || {
        ca.sign_request(&request.csr_pem, &agent_leaf(), now())
            .unwrap()
    };
    let a = sign();
    let b = sign();
    assert_ne!(a.serial, b.serial);
    assert_ne!(a.fingerprint, b.fingerprint);
    assert_eq!((a.serial.len(), a.fingerprint.len()), (32, 64));
    assert!(pair_matches(&b.cert_pem, &request.key_pem));
    let other = KeyRequest::generate().unwrap();
    assert!(!pair_matches(&b.cert_pem, &other.key_pem));
    assert!(!pair_matches("", &other.key_pem));
    assert!(!pair_matches(&b.cert_pem, ""));
}

#[test]
fn a_ca_needs_a_valid_name_and_lifetime() {
    for name in ["", "a\nb", &"a".repeat(65)] {
        assert!(Ca::create(name, DAY, now()).is_err(), "{name:?}");
    }
    assert!(Ca::create("ca", Duration::ZERO, now()).is_err());
    assert!(Ca::create("ca", Duration::MAX, now()).is_err());
    let ca = new_ca("ca 1");
    assert!(ca.info().is_ca);
    let again = Ca::load(ca.cert_pem(), ca.key_pem()).unwrap();
    assert_eq!(again.spki_pin(), ca.spki_pin());
    assert_eq!(again.cert_pem(), ca.cert_pem());
}
