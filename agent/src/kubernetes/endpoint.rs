//! Decides which files of a node refer to the cluster's endpoint, and which to the node's own API server.

use crate::net::http::authority;
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::v1::EndpointRefKind;
use std::net::IpAddr;

/// The kubeconfigs that kubeadm writes in /etc/kubernetes.
pub const KUBECONFIGS: [&str; 6] = [
    "admin.conf",
    "super-admin.conf",
    "kubelet.conf",
    "controller-manager.conf",
    "scheduler.conf",
    "bootstrap-kubelet.conf",
];
/// Root's kubeconfig.
pub const ROOT_KUBECONFIG: &str = "/root/.kube/config";

/// Host and port.
pub type HostPort = (String, u16);

/// Classifies a kubeconfig's endpoint reference. `own` is the address of this node's API server, if it has one.
pub fn kind(file: &str, server: &HostPort, own: Option<&HostPort>) -> EndpointRefKind {
    match file {
        // These always use the endpoint. If they hold the node's own address, that address was the endpoint and must change with it.
        "admin.conf" | "super-admin.conf" | "bootstrap-kubelet.conf" => EndpointRefKind::Follows,
        "kubelet.conf" | "controller-manager.conf" | "scheduler.conf" => {
            if own.is_some_and(|own| is_own(server, own)) {
                EndpointRefKind::Local
            } else {
                EndpointRefKind::Follows
            }
        }
        _ => EndpointRefKind::Outside,
    }
}

pub fn is_local_proxy(server: &HostPort) -> bool {
    (server.0.as_str(), server.1) == LOCAL_PROXY
}

fn is_own(server: &HostPort, own: &HostPort) -> bool {
    server.1 == own.1 && (same_host(&server.0, &own.0) || is_loopback(&server.0))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Compares IP addresses by value, because an IPv6 address has many spellings.
pub fn same_host(one: &str, other: &str) -> bool {
    match (one.parse::<IpAddr>(), other.parse::<IpAddr>()) {
        (Ok(one), Ok(other)) => one == other,
        (Ok(_), Err(_)) | (Err(_), Ok(_)) => false,
        (Err(_), Err(_)) => one.eq_ignore_ascii_case(other),
    }
}

/// Whether a text, such as a manifest, contains the host as a whole word, followed by the same port or by no port.
pub fn mentions(text: &str, location: &HostPort) -> bool {
    let host = location.0.as_str();
    if host.is_empty() {
        return false;
    }
    let is_ipv6 = host.contains(':');
    let is_part = |character: char| is_host_character(character) || (is_ipv6 && character == ':');
    let mut from = 0;
    while let Some(at) = text[from..].find(host).map(|at| at + from) {
        let end = at + host.len();
        let before = text[..at].chars().next_back();
        let after = &text[end..];
        // An IPv6 address needs brackets before a port. Without them, a colon continues the address.
        let continues = is_ipv6 && after.starts_with(':');
        if !before.is_some_and(is_part) && !continues && ends_endpoint(after, location.1) {
            return true;
        }
        from = end;
    }
    false
}

fn is_host_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-' | '_')
}

/// Whether the text after a match ends the host and has no other port. A dot that ends a sentence is not part of the host.
fn ends_endpoint(rest: &str, port: u16) -> bool {
    let rest = rest.strip_prefix(']').unwrap_or(rest);
    let mut characters = rest.chars();
    match characters.next() {
        Some(':') => {
            let digits: String = characters.take_while(char::is_ascii_digit).collect();
            digits.is_empty() || digits.parse() == Ok(port)
        }
        // With a prefix length, the address is a network and not a server.
        Some('/') => !characters.next().is_some_and(|it| it.is_ascii_digit()),
        Some('.') => !characters
            .next()
            .is_some_and(|it| it.is_ascii_alphanumeric()),
        Some(other) => !is_host_character(other),
        None => true,
    }
}

pub fn format_host_port(location: &HostPort) -> String {
    authority(&location.0, location.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use EndpointRefKind::{Follows, Local, Outside};

    #[test]
    fn classifies_kubeconfigs_by_name_and_server() {
        let location = |host: &str, port| (host.to_owned(), port);
        let own = location("10.0.0.11", 6443);
        for (file, server, member, expected) in [
            ("admin.conf", location("10.0.0.50", 6443), true, Follows),
            // The endpoint was the first control plane's address.
            ("admin.conf", own.clone(), true, Follows),
            ("super-admin.conf", own.clone(), true, Follows),
            ("kubelet.conf", own.clone(), true, Local),
            ("kubelet.conf", own.clone(), false, Follows),
            ("kubelet.conf", location("127.0.0.1", 6443), true, Local),
            ("kubelet.conf", location("::1", 6443), true, Local),
            ("kubelet.conf", location("10.0.0.1", 6443), true, Follows),
            ("kubelet.conf", location("10.0.0.11", 8443), true, Follows),
            ("scheduler.conf", location("10.0.0.50", 6443), true, Follows),
            ("controller-manager.conf", own.clone(), true, Local),
            ("bootstrap-kubelet.conf", own.clone(), true, Follows),
            ("mine.conf", own.clone(), true, Outside),
        ] {
            let own = member.then_some(&own);
            assert_eq!(kind(file, &server, own), expected, "{file} {server:?}");
        }
        let long = location("fd00:0::1", 6443);
        assert_eq!(
            kind("kubelet.conf", &long, Some(&location("fd00::1", 6443))),
            Local
        );
    }

    #[test]
    fn matches_an_endpoint_only_as_a_whole_word() {
        let location = ("10.0.0.1".to_owned(), 6443);
        for (text, found) in [
            ("--endpoint=https://10.0.0.1:6443", true),
            ("--external-hostname=10.0.0.1", true),
            ("value: 127.0.0.1,10.0.0.1,.svc", true),
            ("https://10.0.0.1/", true),
            ("see 10.0.0.1.", true),
            ("10.0.0.10:6443", false),
            ("110.0.0.1:6443", false),
            ("10.0.0.1.5", false),
            ("--initial-cluster=n1=https://10.0.0.1:2380", false),
            ("10.0.0.1/12", false),
            ("10.0.0.1:2380 and 10.0.0.1:6443", true),
            ("", false),
        ] {
            assert_eq!(mentions(text, &location), found, "{text}");
        }
        let host = ("api.example".to_owned(), 6443);
        assert!(mentions("https://api.example:6443/x", &host));
        assert!(!mentions("https://my-api.example:6443", &host));
        assert!(!mentions("https://api.example.org:6443", &host));
        let is_ipv6 = ("fd00::1".to_owned(), 6443);
        for (text, found) in [
            ("https://[fd00::1]:6443", true),
            ("https://[fd00::1]:2379", false),
            ("--node-ip=fd00::1", true),
            ("value: ::1,fd00::1,.svc", true),
            ("fd00::1/64", false),
            ("fd00::1:a", false),
            ("fd00::1:6443", false),
            ("2001:fd00::1", false),
            ("fd00::12", false),
        ] {
            assert_eq!(mentions(text, &is_ipv6), found, "{text}");
        }
    }
}
