//! Checks the pod and service subnets against this machine's addresses and routes.

use super::role::Role;
use crate::context::Context;
use crate::findings::ok;
use crate::host::routes::{self, Route};
use crate::kubeadm::user_settings::DEFAULT_SERVICE_SUBNET;
use crate::net::interfaces;
use quorate_proto::cidr::{self, IpNet, parse_list};
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, NodeConfig, Problem};
use std::net::IpAddr;

/// Interfaces of container networks. Their routes belong to this cluster, or disappear when the leftovers are removed.
const CONTAINER_INTERFACES: [&str; 16] = [
    "cni",
    "cali",
    "tunl0",
    "vxlan.calico",
    "vxlan-v6.calico",
    "wireguard.cali",
    "wg-v6.cali",
    "cilium",
    "lxc_health",
    "flannel",
    "weave",
    "antrea",
    "ovn0",
    "kube",
    "docker",
    "veth",
];
/// The interface that the kernel lists for a blackhole or unreachable route.
const NO_INTERFACE: &str = "*";

pub fn check(
    context: &Context,
    role: Role,
    cluster: &ClusterConfig,
    node: &NodeConfig,
) -> Vec<Finding> {
    if !role.runs_containers() {
        return Vec::new();
    }
    let mut routes = routes::read(&context.paths);
    let pods = cluster.pod_subnet.as_str();
    let services = match cluster.service_subnet.as_str() {
        "" => DEFAULT_SERVICE_SUBNET,
        named => named,
    };
    let own = interfaces::addresses();
    routes.retain(|it| !is_service_route(it, services, &own));
    let endpoint = cluster.endpoint.iter().map(|it| it.host.as_str());
    let addresses = node.addresses().chain(endpoint);
    let addresses: Vec<IpAddr> = addresses.filter_map(|it| it.parse().ok()).collect();
    vec![
        evaluate_subnet(CheckName::PodSubnet, pods, &addresses, &routes),
        evaluate_subnet(CheckName::ServiceSubnet, services, &addresses, &routes),
        evaluate_subnets(pods, services),
    ]
}

/// Whether the route only stands in for a default route, and does not lead to a network that the machine is part of.
fn is_service_route(route: &Route, services: &str, own: &[interfaces::Address]) -> bool {
    let is_used = own
        .iter()
        .any(|it| route.block.contains(&it.network.addr()));
    route.direct && !is_used && parse_list(services).is_ok_and(|it| it.contains(&route.block))
}

/// `addresses`: the node's own and the endpoint's.
fn evaluate_subnet(
    name: CheckName,
    subnet: &str,
    addresses: &[IpAddr],
    routes: &[Route],
) -> Finding {
    let blocks = match parse_list(subnet) {
        Ok(blocks) => blocks,
        Err(wrong) => {
            return Problem::new(Code::Subnet, format!("{wrong:?} is not a valid CIDR block"))
                .at(subnet)
                .next("use CIDR notation, such as 10.244.0.0/16, in kubernetes.podSubnet and kubernetes.serviceSubnet")
                .fatal(name);
        }
    };
    let taken = |address: &IpAddr| {
        let block = blocks.iter().find(|block| block.contains(address))?;
        Some((*address, block))
    };
    if let Some((address, block)) = addresses.iter().find_map(taken) {
        return overlap(
            block,
            format!("{address}, an address of the cluster's machines"),
            "traffic to that address would go to pods or services instead",
        )
        .fatal(name);
    }
    let foreign = |route: &&Route| {
        let container = CONTAINER_INTERFACES
            .iter()
            .any(|prefix| route.interface.starts_with(prefix));
        // Calico adds a blackhole route for each block of pod addresses on the node.
        let pod_block =
            route.interface == NO_INTERFACE && blocks.iter().any(|it| it.contains(&route.block));
        !container && !pod_block && route.block.prefix_len() > 0 && route.interface != "lo"
    };
    let overlapping_block = |route: &Route| {
        blocks
            .iter()
            .find(|block| cidr::overlap(block, &route.block))
    };
    let conflict = routes
        .iter()
        .filter(foreign)
        .filter_map(|route| Some((route, overlapping_block(route)?)))
        // An overlap with a directly attached network is worse than one with a network behind a gateway.
        .max_by_key(|(route, _)| is_attached(route));
    match conflict {
        None => ok(name, format!("{subnet} is free")),
        Some((route, block)) => {
            let with = format!("the route {} over {}", route.block, route.interface);
            let problem = overlap(
                block,
                with,
                "traffic to these addresses would go to pods or services instead",
            );
            problem.fatal_if(is_attached(route), name)
        }
    }
}

fn is_attached(route: &Route) -> bool {
    route.direct && route.interface != NO_INTERFACE
}

fn overlap(block: &IpNet, with: String, harm: &str) -> Problem {
    Problem::new(Code::SubnetOverlap, format!("{block} overlaps {with}"))
        .at(block.to_string())
        .because(harm)
        .next("choose another kubernetes.podSubnet or kubernetes.serviceSubnet in the cluster file")
}

fn evaluate_subnets(pods: &str, services: &str) -> Finding {
    const NAME: CheckName = CheckName::Subnets;
    let (Ok(pods), Ok(services)) = (parse_list(pods), parse_list(services)) else {
        return ok(NAME, "see PodSubnet and ServiceSubnet");
    };
    let mut pairs = pods
        .iter()
        .flat_map(|pod| services.iter().map(move |service| (pod, service)));
    match pairs.find(|(pod, service)| cidr::overlap(pod, service)) {
        None => ok(NAME, "the pod and service subnets do not overlap"),
        Some((pod, service)) => overlap(
            pod,
            format!("the service subnet {service}"),
            "a service and a pod would have the same address",
        )
        .fatal(NAME),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    fn route(block: &str, interface: &str, direct: bool) -> Route {
        Route {
            block: cidr::parse(block).expect("block"),
            interface: interface.into(),
            direct,
        }
    }

    #[test]
    fn subnets_against_the_machines_routes() {
        let routes = [
            route("0.0.0.0/0", "eth0", false),
            route("10.80.0.0/24", "eth0", true),
            route("10.200.0.0/16", "eth0", false),
            route("10.244.1.0/24", "cni0", true),
        ];
        let addresses = ["10.80.0.11", "192.0.2.9"].map(|it| it.parse().expect("address"));
        for (subnet, expected) in [
            ("10.244.0.0/16", Good),
            ("", Good),
            ("10.80.0.0/16", Fatal),
            ("10.200.128.0/17", Warning),
            ("10.244.0.0/16,10.80.0.128/25", Fatal),
            ("192.0.2.0/24", Fatal),
            ("ten", Fatal),
        ] {
            let finding = evaluate_subnet(CheckName::PodSubnet, subnet, &addresses, &routes);
            assert_eq!(finding.severity(), expected, "{subnet}");
        }
    }

    #[test]
    fn pod_and_service_subnets_must_not_overlap() {
        for (pods, services, expected) in [
            ("10.244.0.0/16", "10.96.0.0/12", Good),
            ("10.100.0.0/16", "10.96.0.0/12", Fatal),
            (
                "10.244.0.0/16,fd00:1::/64",
                "10.96.0.0/12,fd00:1::/112",
                Fatal,
            ),
            ("", "10.96.0.0/12", Good),
        ] {
            let finding = evaluate_subnets(pods, services);
            assert_eq!(finding.severity(), expected, "{pods} {services}");
        }
    }

    #[test]
    fn routes_left_by_a_network_plugin_are_ignored() {
        for (block, interface, expected) in [
            ("10.244.7.64/26", "*", Good),
            ("10.244.8.0/26", "tunl0", Good),
            ("10.244.8.0/32", "vxlan.calico", Good),
            ("10.244.0.0/16", "weave", Good),
            ("10.0.0.0/8", "*", Warning),
            ("10.244.8.0/24", "vxlan7", Fatal),
        ] {
            let routes = [route(block, interface, true)];
            let finding = evaluate_subnet(CheckName::PodSubnet, "10.244.0.0/16", &[], &routes);
            assert_eq!(finding.severity(), expected, "{block} {interface}");
        }
    }

    #[test]
    fn the_route_that_preflight_advises_is_no_overlap() {
        const SERVICES: &str = "10.96.0.0/12";
        let attached = [interfaces::Address {
            interface: "eth0".into(),
            network: cidr::parse("10.96.0.5/12").expect("address"),
        }];
        for (block, own, expected) in [
            (SERVICES, &[][..], true),
            (SERVICES, &attached[..], false),
            ("10.96.0.0/24", &[], false),
        ] {
            let found = is_service_route(&route(block, "eth0", true), SERVICES, own);
            assert_eq!(found, expected, "{block} {own:?}");
        }
    }
}
