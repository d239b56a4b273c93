//! Checks the node's name and address, and that the cluster's endpoint resolves.

use crate::findings::{ok, warning};
use crate::net::interfaces;
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, NodeConfig, Problem};
use std::net::IpAddr;
use std::time::Duration;

/// A resolver with an unreachable server takes this long to fail.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest DNS name.
const NAME_BYTES: usize = 253;

pub async fn check(cluster: &ClusterConfig, node: &NodeConfig) -> Vec<Finding> {
    let addresses = addresses();
    let host = nix::unistd::gethostname()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default();
    let (own, endpoint) = tokio::join!(resolve(&node.name), check_endpoint(cluster));
    let mut findings = vec![
        evaluate_address(&node.address, &addresses),
        evaluate_hostname(&node.name, &host, &own, &addresses),
    ];
    let secondary = node.addresses().skip(1);
    findings.extend(secondary.map(|it| evaluate_address(it, &addresses)));
    findings.extend(endpoint);
    findings
}

fn addresses() -> Vec<IpAddr> {
    let all = interfaces::all().unwrap_or_default();
    all.into_iter().filter_map(|(_, ip)| ip).collect()
}

/// Returns the name's addresses, or none if it does not resolve.
async fn resolve(name: &str) -> Vec<IpAddr> {
    match tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((name, 0))).await {
        Ok(Ok(found)) => found.map(|address| address.ip()).collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

async fn check_endpoint(cluster: &ClusterConfig) -> Option<Finding> {
    let endpoint = cluster.endpoint.as_ref()?;
    if endpoint.host.is_empty() {
        return None;
    }
    let found = match endpoint.host.parse::<IpAddr>() {
        Ok(address) => vec![address],
        Err(_) => resolve(&endpoint.host).await,
    };
    Some(evaluate_endpoint(&endpoint.host, &found))
}

fn evaluate_endpoint(host: &str, found: &[IpAddr]) -> Finding {
    const NAME: CheckName = CheckName::ControlPlaneEndpoint;
    if !found.is_empty() {
        return ok(NAME, format!("{host} is {}", join(found)));
    }
    Problem::new(
        Code::EndpointUnresolved,
        format!("the cluster's endpoint {host} does not resolve on this node"),
    )
    .at(host)
    .because("the name is not in DNS or /etc/hosts, or this node's resolver is not responding")
    .next(format!(
        "make `getent hosts {host}` work on the node, or use an address as endpoint"
    ))
    .fatal(NAME)
}

fn join(addresses: &[IpAddr]) -> String {
    let mut texts: Vec<String> = addresses.iter().map(IpAddr::to_string).collect();
    texts.dedup();
    texts.join(", ")
}

fn evaluate_address(address: &str, own: &[IpAddr]) -> Finding {
    const NAME: CheckName = CheckName::NodeAddress;
    let parsed: Option<IpAddr> = address.parse().ok();
    if parsed.is_some_and(|parsed| own.contains(&parsed)) {
        return ok(NAME, format!("{address} is on this machine"));
    }
    Problem::new(
        Code::AddressElsewhere,
        format!("the address {address} is not on this machine"),
    )
    .at(address)
    .because(format!("this machine has {}", join(own)))
    .next("correct the node's address in the cluster file")
    .fatal(NAME)
}

fn evaluate_hostname(node: &str, host: &str, found: &[IpAddr], own: &[IpAddr]) -> Finding {
    const NAME: CheckName = CheckName::Hostname;
    if !is_dns_name(node) {
        return Problem::new(Code::NodeName, format!("{node:?} is not a valid node name"))
            .at(node)
            .because(
                "a node name has at most 253 characters: lowercase letters, digits, '-' and '.'",
            )
            .next("rename the node in the cluster file")
            .fatal(NAME);
    }
    let problem = |what: String, next: &str| {
        warning(NAME, Problem::new(Code::Hostname, what).at(node).next(next))
    };
    if found.is_empty() {
        problem(
            format!("the node's name {node} does not resolve on this node"),
            "add it to /etc/hosts or DNS, so that clients can find the node by name",
        )
    } else if !found.iter().any(|it| it.is_loopback() || own.contains(it)) {
        problem(
            format!(
                "the node's name {node} resolves to {}, which is not this machine",
                join(found)
            ),
            "correct /etc/hosts or DNS",
        )
    } else if host != node {
        problem(
            format!("the hostname is {host}, but the cluster file names the node {node}"),
            "use the hostname in the cluster file, or change it with `hostnamectl hostname`",
        )
    } else {
        ok(NAME, format!("{node} is this machine"))
    }
}

fn is_dns_name(name: &str) -> bool {
    let label = |label: &str| {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(plain)
    };
    name.len() <= NAME_BYTES && name.split('.').all(label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    fn ips(texts: &[&str]) -> Vec<IpAddr> {
        texts
            .iter()
            .map(|text| text.parse().expect("address"))
            .collect()
    }

    #[test]
    fn addresses_and_names() {
        let own = ips(&["127.0.0.1", "10.80.0.11", "::1"]);
        for (address, expected) in [
            ("10.80.0.11", Good),
            ("10.80.0.12", Fatal),
            ("", Fatal),
            ("n1", Fatal),
        ] {
            let finding = evaluate_address(address, &own);
            assert_eq!(finding.severity(), expected, "{address}");
        }
        let here = ips(&["10.80.0.11"]);
        let there = ips(&["10.80.0.12"]);
        for (node, host, found, expected) in [
            ("n1", "n1", &here, Good),
            ("n1", "n1", &ips(&["127.0.1.1"]), Good),
            ("n1", "other", &here, Warning),
            ("n1", "n1", &there, Warning),
            ("n1", "n1", &vec![], Warning),
            ("N1", "N1", &here, Fatal),
            ("n1.example.org", "n1.example.org", &here, Good),
            ("-n1", "-n1", &here, Fatal),
            ("", "", &here, Fatal),
        ] {
            let finding = evaluate_hostname(node, host, found, &own);
            assert_eq!(finding.severity(), expected, "{node} {host} {found:?}");
        }
        assert_eq!(evaluate_endpoint("api", &[]).severity(), Fatal);
        assert_eq!(evaluate_endpoint("api", &here).severity(), Good);
    }

    #[tokio::test]
    async fn this_machine_has_its_loopback() {
        assert!(addresses().contains(&"127.0.0.1".parse().expect("address")));
        assert!(!resolve("localhost").await.is_empty());
        assert!(resolve("no-such-host.invalid").await.is_empty());
    }
}
