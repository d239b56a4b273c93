//! Checks that the machine has a route to the service subnet. The kernel routes a host's own packet before kube-proxy's rules translate its
//! destination, so without one, the pod network cannot connect to the `kubernetes` Service.

use super::role::Role;
use crate::context::Context;
use crate::findings::ok;
use crate::host::routes::{self, Route};
use crate::kubeadm::user_settings::Documents;
use crate::net::interfaces;
use quorate_proto::cidr::{self, IpNet};
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, NodeConfig, Preflight, Problem};

const NAME: CheckName = CheckName::ServiceRoute;

pub fn check(
    context: &Context,
    role: Role,
    cluster: &ClusterConfig,
    node: &NodeConfig,
    documents: &Documents,
    action: &Preflight,
) -> Option<Finding> {
    // IPVS makes each Service's address a local one.
    let ipvs = documents
        .field("KubeProxyConfiguration", &["mode"])
        .is_some_and(|it| *it == "ipvs");
    let routes = routes::read(&context.paths);
    if !role.runs_containers() || documents.disables("proxy") || ipvs || routes.is_empty() {
        return None;
    }
    let services = cidr::parse(cluster.service_subnet.split(',').next()?)?;
    let interface = interfaces::with_address(node.address.parse().ok()?)?;
    Some(evaluate(
        services.trunc(),
        &routes,
        &interface,
        action.needs_service_route,
    ))
}

fn evaluate(services: IpNet, routes: &[Route], interface: &str, is_needed: bool) -> Finding {
    if let Some(route) = routes
        .iter()
        .find(|it| it.is_usable() && it.block.contains(&services))
    {
        return ok(
            NAME,
            format!("{services} is routed over {}", route.interface),
        );
    }
    let problem = Problem::new(Code::NoServiceRoute, format!("this machine has no default route, and no route to the service subnet {services}"))
        .at(services.to_string())
        .because("pods in the host's network, such as those of Flannel and Calico, could not connect to any Service")
        .next(format!("ip route add {services} dev {interface}, and add that route to the machine's network configuration"));
    problem.fatal_if(is_needed, NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn a_missing_route_is_named() {
        let block = |text| cidr::parse(text).unwrap();
        for (route, interface, is_needed, expected) in [
            ("0.0.0.0/0", "eth0", true, Good),
            ("10.96.0.0/12", "eth1", true, Good),
            ("10.0.0.0/24", "eth1", true, Fatal),
            ("10.0.0.0/24", "eth1", false, Warning),
            ("::/0", "eth0", true, Fatal),
            ("0.0.0.0/0", "*", true, Fatal),
        ] {
            let routes = [Route {
                block: block(route),
                interface: interface.into(),
                direct: true,
            }];
            let finding = evaluate(block("10.96.0.0/12"), &routes, "eth1", is_needed);
            assert_eq!(finding.severity(), expected, "{route} {interface}");
            let next = finding.problem.unwrap().next;
            assert_eq!(
                next.starts_with("ip route add 10.96.0.0/12 dev eth1"),
                expected != Good
            );
        }
    }
}
