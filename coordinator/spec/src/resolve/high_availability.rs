//! Validates `loadBalancer.virtualIP` and `loadBalancer.nodeLocal`.

use super::nodes::is_reachable;
use super::{Resolver, SpecNode};
use crate::file::Mode;
use crate::subnets::has_address;
use quorate_proto::cidr;
use quorate_proto::v1::ClusterConfig;
use std::net::IpAddr;

const VIRTUAL_IP: &str = "loadBalancer.virtualIP";

impl Resolver<'_> {
    /// Returns the address in its canonical form.
    pub(super) fn virtual_ip(&mut self, nodes: &[SpecNode]) -> Option<String> {
        let text = self.file.load_balancer.virtual_ip.as_deref()?.trim();
        if self.file.load_balancer.mode != Mode::Managed {
            self.report(VIRTUAL_IP, "a virtual IP moves between managed load balancers: set loadBalancer.mode to managed, and give nodes the role load-balancer");
        }
        if self.file.load_balancer.stats_port == Some(0) {
            self.report(
                "loadBalancer.statsPort",
                "keepalived checks HAProxy on this port, so it cannot be 0 with a virtual IP",
            );
        }
        // keepalived's own configuration has a prefix length, which is not needed here.
        let bare = text.trim_matches(['[', ']']).parse().ok();
        let parsed: Option<IpAddr> = bare.or_else(|| Some(cidr::parse(text)?.addr()));
        let Some(ip) = parsed.filter(|it| is_reachable(*it)) else {
            self.report(VIRTUAL_IP, format!("{text:?} is not an IP address that other machines can reach: use an unused address in the load balancers' subnet, without a port, such as 10.0.0.100"));
            return None;
        };
        for node in nodes.iter().map(|node| &node.config) {
            let name = &node.name;
            let own = node.address.parse::<IpAddr>().ok();
            if own == Some(ip) {
                self.report(
                    VIRTUAL_IP,
                    format!("{ip} is the address of {name}: use an unused address"),
                );
            } else if node.load_balancer && own.is_some_and(|it| it.is_ipv4() != ip.is_ipv4()) {
                self.report(VIRTUAL_IP, format!("{ip} is not in the IP family of load balancer {name}: use an address in its subnet"));
            }
        }
        Some(ip.to_string())
    }

    pub(super) fn check_virtual_ip_subnets(
        &mut self,
        address: Option<&str>,
        cluster: &ClusterConfig,
    ) {
        let Some(ip) = address else {
            return;
        };
        for (field, subnets) in [
            ("podSubnet", &cluster.pod_subnet),
            ("serviceSubnet", &cluster.service_subnet),
        ] {
            if has_address(subnets, ip) {
                self.report(
                    VIRTUAL_IP,
                    format!(
                        "{ip} is within kubernetes.{field} ({subnets}): use an address outside it"
                    ),
                );
            }
        }
    }

    pub(super) fn node_local(&mut self) -> bool {
        let wanted = self.file.load_balancer.node_local;
        if wanted && !self.file.distribution.has_kubernetes() {
            self.report("loadBalancer.nodeLocal", "only Kubernetes nodes have a node-local proxy: remove this field from an etcd cluster");
        }
        wanted
    }
}
