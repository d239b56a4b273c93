//! Finds the interfaces of an earlier pod network, which `kubeadm reset` leaves in place.

use super::role::Role;
use crate::findings::{fatal, ok, warning};
use crate::host::files;
use crate::net::interfaces;
use crate::paths::Paths;
use quorate_proto::cidr;
use quorate_proto::v1::{CheckName, Code, Finding, Problem};
use std::net::IpAddr;

const NAME: CheckName = CheckName::CNIInterfaces;
/// The bridge plugin starts no pod if its bridge has an address of another subnet.
const BRIDGES: [&str; 3] = ["cni0", "kube-bridge", "cbr0"];
/// Interfaces that their own pod network takes over, but whose routes mislead any other pod network.
const OTHERS: [&str; 6] = [
    "flannel.1",
    "flannel-v6.1",
    "vxlan.calico",
    "cilium_host",
    "weave",
    "antrea-gw0",
];

pub fn check(paths: &Paths, role: Role) -> Option<Finding> {
    if !role.runs_containers() || role.managed || paths.kubernetes("kubelet.conf").exists() {
        return None;
    }
    let folder = paths.at(super::leftovers::CNI);
    let names = files::entries(&folder).unwrap_or_default();
    let configured = String::from_iter(
        names
            .iter()
            .flat_map(|name| files::read_text(&folder.join(name))),
    );
    Some(evaluate(&interfaces::all().ok()?, &configured))
}

/// `configured`: the text of the host's CNI files. An administrator's own network may stay from one cluster to the next.
fn evaluate(all: &[(String, Option<IpAddr>)], configured: &str) -> Finding {
    let subnets = configured.split('"').filter_map(cidr::parse);
    let subnets = Vec::from_iter(subnets.filter(|subnet| subnet.prefix_len() > 0));
    let mut stale = Vec::new();
    let mut blocks = false;
    for (name, address) in all {
        let is_bridge = BRIDGES.contains(&name.as_str());
        if let Some(address) = address
            && !matches!(address, IpAddr::V6(six) if six.is_unicast_link_local())
            && (is_bridge || OTHERS.contains(&name.as_str()))
        {
            blocks |= is_bridge && !subnets.iter().any(|subnet| subnet.contains(address));
            stale.push(name.as_str());
        }
    }
    stale.sort_unstable();
    stale.dedup();
    let commands = Vec::from_iter(stale.iter().map(|name| format!("ip link delete {name}")));
    let problem = Problem::new(Code::StaleInterface, format!("an earlier pod network has left {}", stale.join(", ")))
        .because("if the node gets another pod subnet, the old address keeps its pods from starting or misroutes their traffic")
        .next(format!("reboot the machine, or run on it: {}", commands.join("; ")));
    match (stale.is_empty(), blocks) {
        (true, _) => ok(NAME, "no interface is left from a pod network"),
        (false, true) => fatal(NAME, problem),
        (false, false) => warning(NAME, problem),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity;

    #[test]
    fn only_a_bridge_with_an_unexplained_address_is_refused() {
        let configured = r#"{"subnet": "10.244.1.0/24", "dst": "0.0.0.0/0"}"#;
        for (name, address, expected) in [
            ("cni0", "10.42.0.1", Severity::Fatal),
            ("kube-bridge", "fd00::1", Severity::Fatal),
            ("cni0", "10.244.1.1", Severity::Warning),
            ("flannel.1", "10.42.0.0", Severity::Warning),
            ("cni0", "fe80::1", Severity::Ok),
            ("cni-podman0", "10.88.0.1", Severity::Ok),
        ] {
            let found = evaluate(&[(name.to_owned(), address.parse().ok())], configured);
            assert_eq!(found.severity(), expected, "{name} {address}");
        }
    }
}
