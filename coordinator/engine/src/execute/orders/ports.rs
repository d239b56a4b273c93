//! Lists the ports that one node must be able to reach on another, for preflight checks.

use quorate_proto::ports::EtcdPorts;
use quorate_proto::v1::{NodeConfig, PeerPort};
use quorate_spec::Spec;
use quorate_spec::resolve::API_PORT;
use std::collections::BTreeMap;

pub const KUBELET_PORT: u32 = 10250;
/// Stands in for a node name when the peer is the endpoint.
const ENDPOINT: &str = "endpoint";

/// The state of the machine at the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    Unreachable,
    Connected,
    /// The machine has joined, so its ports must accept connections.
    Joined,
}

/// What a port is for, and whether something listens there as soon as the node has joined.
type Purpose<'a> = (&'a str, bool);

pub fn ports(spec: &Spec, from: &NodeConfig, peer: impl Fn(&str) -> Peer) -> Vec<PeerPort> {
    // Workers do not connect to other workers, of which there may be thousands.
    let others: Vec<_> = match from.member || from.load_balancer {
        true => spec.nodes.iter().collect(),
        false => spec.nodes.central().collect(),
    };
    let mut found: Vec<PeerPort> = others
        .into_iter()
        .flat_map(|to| ports_of(spec, from, &to.config, peer(&to.config.name)))
        .collect();
    found.extend(endpoint(spec, from, &found).filter(|_| !from.etcd && !from.coordinator));
    found
}

/// The ports of `to` that `from` must be able to reach.
pub fn ports_of(spec: &Spec, from: &NodeConfig, to: &NodeConfig, peer: Peer) -> Vec<PeerPort> {
    if to.name == from.name {
        return Vec::new();
    }
    between(spec, from, to)
        .into_iter()
        .map(|(port, (purpose, listens))| PeerPort {
            node: to.name.clone(),
            address: to.address.clone(),
            port,
            purpose: purpose.to_owned(),
            required: listens && peer == Peer::Joined,
            may_be_away: peer == Peer::Unreachable,
        })
        .collect()
}

fn between<'a>(spec: &'a Spec, from: &NodeConfig, to: &NodeConfig) -> BTreeMap<u32, Purpose<'a>> {
    let mut ports = BTreeMap::new();
    let etcd = EtcdPorts::of(to);
    let mut add = |port: u32, purpose: &'a str, listens: bool| {
        ports.entry(port).or_insert((purpose, listens));
    };
    if spec.holds_etcd(from) && spec.holds_etcd(to) {
        add(etcd.peer.into(), "etcd peer", true);
        add(etcd.client.into(), "etcd client", true);
    }
    if from.member && to.etcd {
        add(etcd.client.into(), "etcd client", true);
    }
    let only_etcd = from.etcd && !from.load_balancer;
    if spec.runs_static_pods(to) && !only_etcd {
        // The Service "kubernetes" sends the pods of every node to every API server.
        add(API_PORT.into(), "API", true);
    } else if to.member && from.load_balancer {
        add(etcd.client.into(), "etcd client", true);
        add(etcd.metrics.into(), "etcd health", true);
    }
    if from.member && spec.has_kubelet(to) {
        add(KUBELET_PORT, "kubelet", true);
    }
    if to.load_balancer && (from.member || from.worker) {
        // This includes a load balancer that no longer serves the API.
        let endpoint = spec.cluster.endpoint.iter();
        endpoint.for_each(|endpoint| add(endpoint.port, "load balancer", false));
    }
    if from.load_balancer {
        for frontend in spec.frontends.iter().filter(|it| it.leads_to(to)) {
            add(frontend.backend_port.into(), &frontend.name, false);
        }
    }
    ports
}

/// The cluster's endpoint, unless it is already listed. It may become reachable only when the cluster is up.
fn endpoint(spec: &Spec, from: &NodeConfig, found: &[PeerPort]) -> Option<PeerPort> {
    let endpoint = spec.cluster.endpoint.as_ref()?;
    let host = &endpoint.host;
    let port = endpoint.port;
    let called = |it: &PeerPort| it.address == *host && it.port == port;
    // The virtual IP has a check of its own.
    let is_virtual = spec.virtual_ip.as_ref() == Some(host);
    let known = host.is_empty() || is_virtual || *host == from.address || found.iter().any(called);
    (!known).then(|| PeerPort {
        node: ENDPOINT.to_owned(),
        address: host.clone(),
        port,
        purpose: "the cluster's endpoint".to_owned(),
        required: false,
        may_be_away: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::resolve::resolve;

    const KUBERNETES: &str = "
name: c
distribution: kubeadm
version: v1.33.13
endpoint: api.example:6443
loadBalancer: {mode: managed, frontends: [{name: web, port: 80, backendPort: 30080, to: workers}]}
nodes:
  - {name: lb, address: 10.0.0.9, roles: [load-balancer]}
  - {name: cp1, address: 10.0.0.1, roles: [control-plane]}
  - {name: cp2, address: 10.0.0.2, roles: [control-plane]}
  - {name: w, address: 10.0.0.3, roles: [worker]}
";
    const ETCD: &str = "
name: c
distribution: etcd
loadBalancer: {mode: managed}
nodes:
  - {name: lb, address: 10.0.0.9, roles: [load-balancer]}
  - {name: n1, address: 10.0.0.1, roles: [etcd]}
  - {name: n2, address: 10.0.0.2, roles: [etcd]}
";

    fn reach(file: &str, from: &str, peer: Peer) -> Vec<PeerPort> {
        let spec = resolve(file, &BTreeMap::new(), &|_| None).expect("a valid file");
        let from = spec.node(from).expect("a node").config.clone();
        ports(&spec, &from, |_| peer)
    }

    #[test]
    fn each_role_checks_the_ports_that_it_uses() {
        for (file, from, expected) in [
            (
                KUBERNETES,
                "cp1",
                "lb:6443 cp2:2379 cp2:2380 cp2:6443 cp2:10250 w:10250 endpoint:6443",
            ),
            (KUBERNETES, "w", "lb:6443 cp1:6443 cp2:6443 endpoint:6443"),
            (KUBERNETES, "lb", "cp1:6443 cp2:6443 w:30080 endpoint:6443"),
            // Here the endpoint is the load balancer's own address.
            (ETCD, "n1", "lb:2379 n2:2379 n2:2380"),
            (ETCD, "lb", "n1:2379 n1:2381 n2:2379 n2:2381"),
        ] {
            let found = reach(file, from, Peer::Connected);
            let found: Vec<String> = found
                .iter()
                .map(|it| format!("{}:{}", it.node, it.port))
                .collect();
            assert_eq!(found.join(" "), expected, "{from}");
        }
    }

    #[test]
    fn only_ports_of_joined_nodes_are_required() {
        for (peer, required, away) in [
            (Peer::Unreachable, "", "lb cp2 cp2 cp2 cp2 w endpoint"),
            (Peer::Connected, "", "endpoint"),
            (Peer::Joined, "cp2 cp2 cp2 cp2 w", "endpoint"),
        ] {
            let found = reach(KUBERNETES, "cp1", peer);
            let names = |that: fn(&&PeerPort) -> bool| {
                let names: Vec<&str> = found.iter().filter(that).map(|it| &*it.node).collect();
                names.join(" ")
            };
            assert_eq!(names(|it| it.required), required, "{peer:?}");
            assert_eq!(names(|it| it.may_be_away), away, "{peer:?}");
        }
    }
}
