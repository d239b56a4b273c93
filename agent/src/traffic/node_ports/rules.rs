//! Writes the filter of the node ports for nft (pure). Every value is parsed, so none can inject a rule.

use quorate_proto::cidr::{self, IpNet};
use quorate_proto::v1::{NodePortFilter, RestrictedPort};
use std::net::IpAddr;

pub const TABLE: &str = "node-ports-by-quorate";

/// The rules for the first packet of a connection.
pub fn of(filter: &NodePortFilter) -> Vec<String> {
    let mut rules = pod_rules(filter);
    let restricted = Vec::from_iter(filter.restricted.iter().filter_map(port_rules).flatten());
    if !restricted.is_empty() {
        rules.push("fib daddr type != local accept".to_owned());
        let balancers = matches("saddr", &filter.balancers);
        rules.extend(balancers.into_iter().flatten().map(|it| it + " accept"));
        rules.extend(restricted);
    }
    rules
}

/// Replaces the table in one transaction, or deletes it if there are no rules. The chain runs after connection tracking, and before
/// kube-proxy changes the destination.
pub fn script(rules: &[String]) -> String {
    let removal = format!("add table inet {TABLE}\ndelete table inet {TABLE}\n");
    if rules.is_empty() {
        return removal;
    }
    let rules = rules.join("\n        ");
    format!(
        "{removal}\
table inet {TABLE} {{
    chain arrivals {{
        type filter hook prerouting priority -150; policy accept;
        ct state != new accept
        iifname \"lo\" accept
        {rules}
    }}
}}
"
    )
}

/// The pod subnet may contain the machines' own addresses, so those are exempt.
fn pod_rules(filter: &NodePortFilter) -> Vec<String> {
    let ports = filter.proxy_ports.iter();
    let Some(ports) = set(ports.filter_map(|port| u16::try_from(*port).ok())) else {
        return Vec::new();
    };
    let machines = [&filter.nodes[..], &filter.balancers[..]].concat();
    let conditions = [
        matches("saddr", &filter.pod_subnets),
        matches("saddr !=", &machines),
        matches("daddr", &filter.nodes),
    ];
    let rule = |family: usize| {
        let own = conditions.iter().map(|both| both[family].as_deref());
        let own = own.collect::<Option<Vec<&str>>>()?;
        Some(format!("tcp dport {ports} {} drop", own.join(" ")))
    };
    [0, 1].into_iter().filter_map(rule).collect()
}

fn port_rules(port: &RestrictedPort) -> Option<Vec<String>> {
    let protocol = port.protocol.to_ascii_lowercase();
    let protocol = ["tcp", "udp", "sctp"]
        .into_iter()
        .find(|it| *it == protocol)?;
    let to_port = format!("{protocol} dport {}", u16::try_from(port.node_port).ok()?);
    let admitted = matches("saddr", &port.source_ranges).into_iter().flatten();
    let admitted = admitted.map(|sources| format!("{to_port} {sources} accept"));
    Some(admitted.chain([format!("{to_port} drop")]).collect())
}

/// An expression for IPv4 and one for IPv6, which match these addresses and ranges. nft refuses a set with ranges that overlap.
fn matches(field: &str, texts: &[String]) -> [Option<String>; 2] {
    let single = |text: &str| text.parse::<IpAddr>().ok().map(IpNet::from);
    let ranges = texts.iter();
    let ranges = ranges.filter_map(|text| cidr::parse(text).or_else(|| single(text)));
    let ranges = IpNet::aggregate(&ranges.collect());
    [("ip", true), ("ip6", false)].map(|(family, is_v4)| {
        let own = ranges.iter().filter(|it| it.addr().is_ipv4() == is_v4);
        Some(format!("{family} {field} {}", set(own)?))
    })
}

/// `None` for an empty set, which nft refuses.
fn set(elements: impl Iterator<Item = impl ToString>) -> Option<String> {
    let elements = Vec::from_iter(elements.map(|it| it.to_string()));
    (!elements.is_empty()).then(|| format!("{{ {} }}", elements.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<String> {
        text.split_whitespace().map(String::from).collect()
    }

    #[test]
    fn a_restricted_port_admits_its_ranges_and_the_load_balancers() {
        let port = |protocol: &str, node_port, ranges| RestrictedPort {
            protocol: protocol.into(),
            node_port,
            source_ranges: texts(ranges),
        };
        let filter = NodePortFilter {
            restricted: vec![
                port("TCP", 30080, "192.0.2.0/24 192.0.2.8/29 2001:db8::/32"),
                port("UDP", 30053, "};flush"),
            ],
            balancers: texts("10.0.0.1"),
            ..NodePortFilter::default()
        };
        assert_eq!(
            of(&filter),
            [
                "fib daddr type != local accept",
                "ip saddr { 10.0.0.1/32 } accept",
                "tcp dport 30080 ip saddr { 192.0.2.0/24 } accept",
                "tcp dport 30080 ip6 saddr { 2001:db8::/32 } accept",
                "tcp dport 30080 drop",
                "udp dport 30053 drop",
            ]
        );
    }

    #[test]
    fn pods_cannot_use_a_node_port_that_believes_their_machine() {
        let mut filter = NodePortFilter {
            pod_subnets: texts("10.244.0.0/16 fd00:244::/56"),
            proxy_ports: vec![30080, 30443],
            nodes: texts("10.0.0.1 10.0.0.4"),
            balancers: texts("10.0.0.1 10.244.9.9"),
            ..NodePortFilter::default()
        };
        let rule = "tcp dport { 30080, 30443 } ip saddr { 10.244.0.0/16 } ip saddr != { 10.0.0.1/32, 10.0.0.4/32, 10.244.9.9/32 } ip daddr { 10.0.0.1/32, 10.0.0.4/32 } drop";
        assert_eq!(of(&filter), [rule]);
        filter.proxy_ports.clear();
        assert!(!script(&of(&filter)).contains("chain"));
    }
}
