//! Checks that no other process holds the ports that the node's role needs.

use super::role::Role;
use crate::context::Context;
use crate::findings::ok;
use crate::instance::Instance;
use crate::net::listeners::{Owner, port_owners};
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::ports;
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Distribution, Finding, OwnPort, Problem};
use std::collections::BTreeMap;

/// The purpose of each required port.
type RequiredPorts = BTreeMap<u16, Purpose>;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Purpose {
    Member(&'static str),
    Balancer(String),
}

impl std::fmt::Display for Purpose {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Purpose::Member(name) => f.write_str(name),
            Purpose::Balancer(name) => write!(f, "load balancer, {name}"),
        }
    }
}

/// `balancer`: the ports of this node's load balancer.
pub fn check(
    context: &Context,
    role: Role,
    cluster: &ClusterConfig,
    balancer: &[OwnPort],
) -> Vec<Finding> {
    let wanted = required_ports(role, cluster, balancer);
    let holder = (!role.managed).then(|| port_owners(&context.paths));
    let finding = |(port, purpose): (u16, Purpose)| match &holder {
        Some(holder) => evaluate(port, &purpose, holder(port)),
        None => ok(
            CheckName::Port.of(port),
            format!("{purpose}: used by this cluster"),
        ),
    };
    wanted.into_iter().map(finding).collect()
}

fn required_ports(role: Role, cluster: &ClusterConfig, balancer: &[OwnPort]) -> RequiredPorts {
    let mut own = match Instance::current() {
        Instance::Node => ports::for_roles(role.distribution, role.member, role.worker),
        Instance::Coordinator => ports::EtcdPorts::COORDINATORS.all(),
    };
    if !cluster.etcd_servers.is_empty() {
        let etcd = ports::for_roles(Distribution::Etcd, true, false);
        own.retain(|port, _| !etcd.contains_key(port));
    }
    let mut wanted: RequiredPorts = own
        .into_iter()
        .map(|(port, name)| (port, Purpose::Member(name)))
        .collect();
    if cluster.node_local && role.runs_containers() {
        wanted.insert(LOCAL_PROXY.1, Purpose::Balancer("node-local".to_owned()));
    }
    if role.load_balancer {
        let endpoint = cluster.endpoint.iter();
        let endpoint = endpoint.map(|endpoint| (endpoint.port, "the endpoint"));
        let further = balancer.iter().map(|it| (it.port, it.purpose.as_str()));
        for (port, name) in endpoint.chain(further) {
            if let Ok(port @ 1..) = u16::try_from(port) {
                let purpose = || Purpose::Balancer(name.to_owned());
                wanted.entry(port).or_insert_with(purpose);
            }
        }
    }
    wanted
}

fn evaluate(port: u16, purpose: &Purpose, holder: Option<Owner>) -> Finding {
    let Some(holder) = holder else {
        return ok(CheckName::Port.of(port), format!("free for {purpose}"));
    };
    let problem = Problem::new(
        Code::PortInUse,
        format!("port {port} ({purpose}) is in use by {holder}"),
    )
    .at(format!("port {port}"));
    let takes_over = matches!(purpose, Purpose::Balancer(_)) && holder.is_haproxy();
    if takes_over {
        return problem
            .because("HAProxy is already running on this node, and its configuration will be replaced")
            .next("no action is needed if that is intended; the previous file is kept next to the new one")
            .warning(CheckName::Port.of(port));
    }
    problem
        .because("another cluster or service is running on this machine")
        .next("stop and disable it, or use another machine")
        .fatal(CheckName::Port.of(port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::preflight::role::testing::{
        control_plane, etcd_member, load_balancer, worker,
    };
    use quorate_proto::v1::{Endpoint, Severity};

    #[test]
    fn each_role_needs_its_ports() {
        let cluster = ClusterConfig {
            endpoint: Some(Endpoint::new("lb", 8443)),
            ..ClusterConfig::default()
        };
        let own =
            [(8443, "api"), (8080, "statistics"), (80, "web")].map(|(port, purpose)| OwnPort {
                port,
                purpose: purpose.to_owned(),
            });
        let ports = |role| {
            required_ports(role, &cluster, &own)
                .into_keys()
                .collect::<Vec<_>>()
        };
        assert_eq!(ports(control_plane()).len(), 10);
        assert_eq!(ports(worker()), [10248, 10249, 10250, 10256]);
        assert_eq!(ports(etcd_member()), [2379, 2380, 2381]);
        assert_eq!(ports(load_balancer()), [80, 8080, 8443]);
    }

    #[test]
    fn a_held_port_names_its_holder() {
        let member = Purpose::Member("kube-apiserver");
        let balancer = Purpose::Balancer("web".into());
        for (purpose, holder, expected) in [
            (&member, None, Severity::Ok),
            (&member, Some("nginx"), Severity::Fatal),
            (&member, Some("haproxy"), Severity::Fatal),
            (&balancer, Some("nginx"), Severity::Fatal),
            // Its configuration is replaced.
            (&balancer, Some("haproxy"), Severity::Warning),
        ] {
            let owner = holder.map(|name| Owner::Process {
                name: name.to_owned(),
                id: 7,
            });
            let found = evaluate(6443, purpose, owner);
            assert_eq!(found.severity(), expected, "{purpose} {holder:?}");
            assert_eq!(found.name, "Port-6443");
            let what = found.problem.expect("problem").what;
            let named = holder.map(|name| format!("{name} (process 7)"));
            assert!(
                what.contains(named.as_deref().unwrap_or("free for")),
                "{what}"
            );
        }
    }
}
