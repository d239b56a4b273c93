//! Cluster files for tests.

use crate::lab::Host;
use std::net::IpAddr;

/// An etcd cluster on these hosts, behind a managed load balancer if one is named.
pub fn etcd(name: &str, members: &[&Host], balancer: Option<&Host>) -> String {
    let endpoint = balancer.map(|balancer| format!("{}:2379", balancer.ip()));
    etcd_at(name, endpoint.as_deref(), members, balancer.as_slice())
}

/// The cluster `prod` of one member, whose packages come from an apt source. `key` is a file beside the cluster file.
pub fn etcd_from(member: &Host, uri: &str, key: &str) -> String {
    let apt = format!("{{uri: \"{uri}\", suite: lab, components: [main], key: {key}}}");
    format!("{}install:\n  apt: {apt}\n", etcd("prod", &[member], None))
}

/// An etcd cluster with any endpoint, which need not be one of the load balancers.
pub fn etcd_at(
    name: &str,
    endpoint: Option<&str>,
    members: &[&Host],
    balancers: &[&Host],
) -> String {
    Etcd {
        name,
        endpoint,
        members,
        balancers,
        ..Etcd::default()
    }
    .text()
}

/// The settings of an etcd cluster file.
#[derive(Clone, Copy, Default)]
pub struct Etcd<'a> {
    pub name: &'a str,
    pub endpoint: Option<&'a str>,
    pub members: &'a [&'a Host],
    /// The managed load balancers.
    pub balancers: &'a [&'a Host],
    /// Whether the load balancer is external.
    pub external: bool,
    /// Use only the hosts' IPv6 addresses.
    pub ipv6: bool,
}

impl Etcd<'_> {
    pub fn text(&self) -> String {
        let mut text = format!("name: {}\ndistribution: etcd\n", self.name);
        // The machine's disk may be slow, because it also builds and runs all other hosts.
        text.push_str("ignorePreflightErrors: [EtcdDiskLatency]\n");
        if let Some(endpoint) = self.endpoint {
            // Quoted, because YAML would read the bracket of an IPv6 address as a list.
            text.push_str(&format!("endpoint: \"{endpoint}\"\n"));
        }
        if self.external {
            // Make a failing probe give up soon, at the second attempt.
            text.push_str("loadBalancer: {mode: external, proveWithin: 20s}\n");
        } else if !self.balancers.is_empty() {
            text.push_str("loadBalancer: {mode: managed}\n");
        }
        text.push_str("nodes:\n");
        for (at, member) in self.members.iter().enumerate() {
            let zone = ["a", "b", "c"][at % 3];
            text.push_str(&self.node(member, &format!("roles: [etcd], zone: {zone}")));
        }
        for balancer in self.balancers {
            text.push_str(&self.node(balancer, "roles: [load-balancer]"));
        }
        text
    }

    fn node(&self, host: &Host, more: &str) -> String {
        let address = match self.ipv6 {
            true => IpAddr::from(host.ip6()),
            false => IpAddr::from(host.ip()),
        };
        let name = host.name();
        format!("  - {{name: {name}, address: \"{address}\", {more}}}\n")
    }
}
