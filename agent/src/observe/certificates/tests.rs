//! Tests the certificate report against files in a temporary directory.

use super::*;
use crate::host::files;
use crate::testing::fixtures::{self, ca};
use crate::testing::temp_root::{temp_paths, write_private};
use quorate_pki::{Ca, Usage};

fn issue(ca: &Ca) -> (String, String) {
    let pair = fixtures::issue(ca, "n1", &["10.0.0.1"], Usage::Both);
    (pair.issued.cert_pem, pair.key_pem.as_str().to_owned())
}

fn of<'a>(all: &'a [CertificateInfo], location: &str) -> &'a CertificateInfo {
    all.iter().find(|it| it.location == location).unwrap()
}

#[test]
fn reports_certificates_and_their_problems() {
    let (_root, paths) = temp_paths();
    let mut memory = CertificateCache::default();
    assert!(memory.view(&paths).is_empty());
    let ours = ca();
    let other = ca();
    let pki = "/etc/kubernetes/pki";
    write_private(&paths, &format!("{pki}/ca.crt"), ours.cert_pem());
    let good = issue(&ours);
    let foreign = issue(&other);
    for (name, certificate, key) in [
        ("apiserver", &good.0, &good.1),
        ("apiserver-kubelet-client", &good.0, &foreign.1),
    ] {
        write_private(&paths, &format!("{pki}/{name}.crt"), certificate);
        write_private(&paths, &format!("{pki}/{name}.key"), key);
    }
    write_private(&paths, &format!("{pki}/front-proxy-ca.crt"), "nonsense");
    let kubelet = "/var/lib/kubelet/pki/kubelet-client-current.pem";
    write_private(&paths, kubelet, &format!("{}{}", foreign.0, foreign.1));

    let all = memory.view(&paths);
    assert_eq!(all.len(), 5);
    let server = of(&all, "/etc/kubernetes/pki/apiserver.crt");
    assert_eq!(
        (server.kind.as_str(), server.renewable),
        ("api-server", true)
    );
    assert_eq!(server.names, ["10.0.0.1"]);
    assert_eq!(
        (server.subject.as_str(), server.issuer.as_str()),
        ("CN=n1", "CN=kubernetes")
    );
    assert_eq!(server.problem, None);
    let ca = of(&all, "/etc/kubernetes/pki/ca.crt");
    assert!(ca.ca && !ca.renewable && ca.problem.is_none());
    for (location, what) in [
        (
            "/etc/kubernetes/pki/apiserver-kubelet-client.crt",
            "does not match its private key",
        ),
        ("/etc/kubernetes/pki/front-proxy-ca.crt", "cannot parse"),
        (kubelet, "not signed by"),
    ] {
        let problem = of(&all, location).problem.clone().unwrap();
        assert!(problem.what.contains(what), "{problem}");
    }
}

#[test]
fn a_changed_key_or_ca_is_detected() {
    let (_root, paths) = temp_paths();
    let mut memory = CertificateCache::default();
    let ours = ca();
    let other = ca();
    let (certificate, key) = issue(&ours);
    write_private(&paths, "/etc/quorate/etcd/pki/ca.crt", ours.cert_pem());
    write_private(&paths, "/etc/quorate/etcd/pki/peer.crt", &certificate);
    write_private(&paths, "/etc/quorate/etcd/pki/peer.key", &key);
    let location = "/etc/quorate/etcd/pki/peer.crt";
    assert_eq!(of(&memory.view(&paths), location).problem, None);
    assert_eq!(of(&memory.view(&paths), location).problem, None);
    write_private(&paths, "/etc/quorate/etcd/pki/peer.key", &issue(&ours).1);
    assert!(of(&memory.view(&paths), location).problem.is_some());
    write_private(&paths, "/etc/quorate/etcd/pki/peer.key", &key);
    assert_eq!(of(&memory.view(&paths), location).problem, None);
    write_private(&paths, "/etc/quorate/etcd/pki/ca.crt", other.cert_pem());
    assert!(of(&memory.view(&paths), location).problem.is_some());
    files::remove(&paths.at(location)).unwrap();
    assert_eq!(memory.view(&paths).len(), 1);
}
