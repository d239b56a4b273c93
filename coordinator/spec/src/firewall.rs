//! What a node's firewall must let in for its roles (pure).

use super::Spec;
use super::file::Mode;
use quorate_planner::model::Publishing;
use quorate_proto::entrances::TRAEFIK_PORTS;
use quorate_proto::ports::{self, EtcdPorts};
use quorate_proto::v1::NodeConfig;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The VXLAN of Flannel, and of Cilium.
const VXLAN: u16 = 8472;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Visitors, clients of the API, and machines that are yet to enroll.
    Anywhere,
    /// The cluster's nodes and coordinators.
    Machines,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    Tcp { first: u16, last: u16 },
    Udp(u16),
    Vrrp,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Opening {
    pub source: Source,
    pub traffic: Traffic,
    pub purpose: String,
}

#[derive(Default)]
struct Openings(BTreeSet<Opening>);

impl Openings {
    fn add(&mut self, source: Source, traffic: Traffic, purpose: &str) {
        let purpose = purpose.to_owned();
        self.0.insert(Opening {
            source,
            traffic,
            purpose,
        });
    }

    fn port(&mut self, source: Source, port: u16, purpose: &str) {
        self.ports(source, port..=port, purpose);
    }

    fn ports(&mut self, source: Source, ports: RangeInclusive<u16>, purpose: &str) {
        let (first, last) = ports.into_inner();
        self.add(source, Traffic::Tcp { first, last }, purpose);
    }
}

/// The ports of Services are not in the cluster file, and the pods' own traffic has none.
pub fn openings(spec: &Spec, node: &NodeConfig) -> BTreeSet<Opening> {
    let mut all = Openings::default();
    let is_managed = spec.mode == Mode::Managed;
    let clients = match is_managed {
        true => Source::Machines,
        false => Source::Anywhere,
    };
    // The file does not say which machines are coordinators.
    if node.member || node.load_balancer || node.etcd {
        let EtcdPorts { client, peer, .. } = EtcdPorts::COORDINATORS;
        all.ports(
            Source::Anywhere,
            ports::COORDINATOR,
            "a coordinator's agents, enrollment and console",
        );
        all.ports(Source::Machines, client..=peer, "the coordinators' etcd");
    }
    if spec.holds_etcd(node) {
        let etcd = EtcdPorts::STANDARD;
        all.ports(Source::Machines, etcd.client..=etcd.peer, "etcd");
        if !spec.has_kubernetes() {
            all.port(clients, etcd.client, "etcd's clients");
            all.port(clients, etcd.metrics, "etcd's health check");
        }
    }
    if spec.runs_static_pods(node) {
        all.port(clients, spec.api_port(), "the API server");
        all.port(Source::Machines, ports::WITNESS, "fencing");
    }
    if spec.has_kubelet(node) {
        all.port(Source::Machines, ports::KUBELET, "the kubelet");
        all.port(
            Source::Machines,
            ports::KUBE_PROXY_HEALTH,
            "kube-proxy's health check",
        );
        all.ports(Source::Machines, ports::NODE_PORTS, "node ports");
        all.add(Source::Machines, Traffic::Udp(VXLAN), "Flannel");
    }
    for frontend in spec.frontends.iter().filter(|it| it.leads_to(node)) {
        let purpose = format!("the backend of {}", frontend.name);
        all.port(Source::Machines, frontend.backend_port, &purpose);
    }
    if node.load_balancer {
        add_load_balancer(&mut all, spec);
    }
    all.0
}

fn add_load_balancer(all: &mut Openings, spec: &Spec) {
    let endpoint = spec.cluster.endpoint.iter();
    let endpoint = endpoint.filter(|_| spec.mode == Mode::Managed);
    for port in endpoint.filter_map(|it| u16::try_from(it.port).ok()) {
        all.port(Source::Anywhere, port, "the endpoint");
    }
    for frontend in &spec.frontends {
        let purpose = format!("the frontend {}", frontend.name);
        all.port(Source::Anywhere, frontend.port, &purpose);
    }
    for port in TRAEFIK_PORTS.into_iter().filter(|_| spec.has_traefik) {
        all.port(Source::Anywhere, port, "Traefik");
    }
    if !spec.stats_addresses.is_empty() && spec.stats_port != 0 {
        all.port(Source::Anywhere, spec.stats_port, "HAProxy's statistics");
    }
    if spec.virtual_ip.is_some() {
        all.add(Source::Machines, Traffic::Vrrp, "the virtual IP");
        all.port(
            Source::Machines,
            spec.stats_port,
            "the load balancers' signs of life",
        );
    }
}

/// Whether the node may get further ports, from LoadBalancer Services.
pub fn publishes_services(spec: &Spec, node: &NodeConfig) -> bool {
    node.load_balancer && spec.publishing != Publishing::Off
}
