//! Tests reading and editing kubeconfigs, both generated and hand-written.

use super::*;
use crate::kubernetes::testing::KUBECONFIG as FILE;

#[test]
fn reads_the_current_context() {
    let config = parse(FILE).unwrap();
    assert_eq!(config.endpoint(), Some(("10.0.0.1".to_owned(), 6443)));
    assert_eq!(config.ca_pem, "ca");
    assert_eq!(config.certificate_pem, "crt");
    assert_eq!(config.key_pem.as_str(), "key");
}

#[test]
fn errors_never_quote_the_file() {
    for broken in [
        "client-key-data: c2VjcmV0",
        "users: {client-key-data: c2VjcmV0",
        &FILE.replace("a2V5", "c2VjcmV0!"),
        &FILE.replace("user: kubernetes-admin", "user: other"),
    ] {
        let reason = parse(broken).err().unwrap();
        assert!(!reason.contains("c2VjcmV0"), "{reason}");
    }
}

#[test]
fn splits_servers() {
    for (url, expected) in [
        ("https://10.0.0.1:6443", Some(("10.0.0.1", 6443))),
        ("https://[fd00::1]:6443/", Some(("fd00::1", 6443))),
        ("https://api.example:443", Some(("api.example", 443))),
        ("http://10.0.0.1:6443", None),
        ("https://api.example", Some(("api.example", 443))),
        ("https://[fd00::1]/", Some(("fd00::1", 443))),
        ("https://fd00::1", None),
        ("https://api.example:x", None),
        ("https://api.example/clusters/c", None),
        ("https://", None),
    ] {
        let expected = expected.map(|(host, port)| (host.to_owned(), port));
        assert_eq!(split_url(url), expected, "{url}");
    }
}

#[test]
fn changes_the_current_contexts_server_only() {
    let two = FILE.replace(
        "contexts:",
        "- name: other\n  cluster:\n    server: https://10.0.0.1:6443\ncontexts:",
    );
    for text in [
        FILE,
        &two,
        FILE.trim_end(),
        &FILE.replace(
            "server: https://10.0.0.1:6443",
            "server: \"https://10.0.0.1:6443\" # first",
        ),
    ] {
        let changed = with_endpoint(text, "https://[fd00::1]:6443")
            .unwrap()
            .unwrap();
        assert_eq!(current_server(&changed).unwrap(), "https://[fd00::1]:6443");
        assert_eq!(other_clusters(&changed), other_clusters(text));
        assert_eq!(changed.lines().count(), text.lines().count());
        let same = changed
            .lines()
            .zip(text.lines())
            .filter(|(a, b)| a == b)
            .count();
        assert_eq!(same + 1, text.lines().count());
        assert_eq!(with_endpoint(&changed, "https://[fd00::1]:6443"), Ok(None));
    }
    let flow = FILE
        .replace("    server: https://10.0.0.1:6443\n", "")
        .replace(
            "- cluster:\n    certificate-authority-data: Y2E=",
            "- cluster: {server: \"https://10.0.0.1:6443\"}",
        );
    assert!(current_server(&flow).is_ok());
    assert!(with_endpoint(&flow, "https://lb:6443").is_err());
    assert!(with_endpoint("users: []", "https://lb:6443").is_err());
}

#[test]
fn replaces_server_and_pair() {
    let moved = with_server(FILE, "https://lb:6443");
    assert!(moved.contains("    server: https://lb:6443\n"));
    assert!(!moved.contains("10.0.0.1"));
    let renewed = with_pair(FILE, "new crt", "new key").unwrap();
    let config = parse(&renewed).unwrap();
    assert_eq!(
        (config.certificate_pem.as_str(), config.key_pem.as_str()),
        ("new crt", "new key")
    );
    assert_eq!(config.server, "https://10.0.0.1:6443");
    assert!(with_pair(&with_pair_file(FILE, "/nonexistent/p.pem"), "a", "b").is_err());
    let filed = with_pair_file(FILE, "/p.pem");
    assert!(filed.ends_with("    client-certificate: /p.pem\n    client-key: /p.pem\n"));
    assert_eq!(filed.lines().count(), FILE.lines().count());
}
