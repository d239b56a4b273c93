//! Reports the addresses that the machine itself has in the pod network. kube-proxy gives one of them to a connection that HAProxy opens to a
//! node port of its own machine.

use crate::host::files;
use crate::kubeadm::flannel;
use crate::net::interfaces;
use crate::paths::Paths;
use quorate_proto::cidr;
use quorate_proto::v1::{Pace, PodNetworkAddresses};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// `None` unless the coordinator has named the pod subnets.
pub fn view(paths: &Paths, pace: &Pace) -> Option<PodNetworkAddresses> {
    let subnets = &pace.node_ports.as_ref()?.pod_subnets;
    if subnets.is_empty() {
        return None;
    }
    let own = interfaces::all().ok()?.into_iter().filter_map(|it| it.1);
    let lease = files::text_or_empty(&paths.at(flannel::LEASE));
    Some(within(subnets, own.chain(flannel_bridges(&lease))))
}

/// Flannel's bridge gets these addresses only with the node's first pod, which may be one of Traefik.
fn flannel_bridges(lease: &str) -> impl Iterator<Item = IpAddr> {
    lease
        .lines()
        .filter_map(|line| match line.split_once('=')? {
            ("FLANNEL_SUBNET" | "FLANNEL_IPV6_SUBNET", bridge) => Some(cidr::parse(bridge)?.addr()),
            _ => None,
        })
}

fn within(subnets: &[String], addresses: impl Iterator<Item = IpAddr>) -> PodNetworkAddresses {
    let subnets = Vec::from_iter(subnets.iter().filter_map(|text| cidr::parse(text)));
    let inside = addresses.filter(|address| subnets.iter().any(|it| it.contains(address)));
    let sorted = BTreeSet::from_iter(inside);
    PodNetworkAddresses {
        addresses: sorted.iter().map(IpAddr::to_string).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tunnel_and_the_future_bridge_are_reported() {
        let lease =
            "FLANNEL_NETWORK=10.244.0.0/16\nFLANNEL_SUBNET=10.244.3.1/24\nFLANNEL_MTU=1450\n";
        let own = ["10.0.0.1", "10.244.3.0"].map(|text| text.parse::<IpAddr>().unwrap());
        let all = own.into_iter().chain(flannel_bridges(lease));
        let reported = within(&["10.244.0.0/16".to_owned()], all);
        assert_eq!(reported.addresses, ["10.244.3.0", "10.244.3.1"]);
    }
}
