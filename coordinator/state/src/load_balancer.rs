//! Derives the configuration of a managed load balancer, and of the node-local proxy. During a rotation a load balancer serves both the old
//! and the new endpoint.

use super::desired;
use super::records::ClusterRecord;
use quorate_planner::model::{
    Address, EndpointRotation, EndpointRotationStage, NodeName, Publishing, Route,
};
use quorate_proto::entrances;
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::ports::KUBE_PROXY_HEALTH;
use quorate_proto::v1::{
    Backend, ConfigureLoadBalancer, Frontend, HealthCheck, NodeConfig, ServiceFrontend, VirtualIp,
};
use quorate_spec::file::Mode;
use quorate_spec::{Spec, SpecNode};
use std::collections::BTreeSet;

/// The name of the frontend for the API, or for etcd's client port.
pub const API: &str = "api";

/// Builds the configuration for `node`, with `members` as the backends of the API frontends.
pub fn action(
    record: &ClusterRecord,
    node: &str,
    members: &BTreeSet<NodeName>,
) -> ConfigureLoadBalancer {
    let spec = &record.spec;
    let api = api_names(record, node).into_iter();
    let api = api.map(|(port, name)| api_frontend(spec, name, port, members));
    let extra = spec.frontends.iter().map(|frontend| Frontend {
        name: frontend.name.clone(),
        port: frontend.port.into(),
        backends: targets(record, members, |node| frontend.leads_to(node))
            .map(|node| backend(node, frontend.backend_port))
            .collect(),
        check: HealthCheck::Tcp as i32,
        service: None,
        source_ranges: source_ranges_of(record, frontend.backend_port),
    });
    let own = spec.node(node).map(|it| &it.config.address);
    let peers = record.spec.balancers().map(|it| &it.config.address);
    let mut peers: BTreeSet<&String> = peers.chain(&record.endpoint.lost_balancers).collect();
    peers.retain(|it| Some(*it) != own);
    let mut action = with_digest(ConfigureLoadBalancer {
        frontends: api.chain(extra).collect(),
        stats_port: spec.stats_port.into(),
        stats_addresses: spec.stats_addresses.clone(),
        virtual_ip: spec.virtual_ip.clone().map(|address| VirtualIp {
            address,
            peers: peers.into_iter().cloned().collect(),
        }),
        ..ConfigureLoadBalancer::default()
    });
    if spec.publishing != Publishing::Off {
        let mut services = service_frontends(record, members);
        // The record lags for a round behind a port that has become reserved.
        let taken = action.frontends.iter().map(|frontend| frontend.port);
        let taken = BTreeSet::from_iter(taken.chain([action.stats_port]));
        services.retain(|frontend| !taken.contains(&frontend.port));
        action.digest = entrances::join_digest(&action.digest, &desired::digest(&services).0);
        action.frontends.extend(services);
    }
    action
}

/// The nodes admit every load balancer, so a frontend to a Service's node port would lead around its source ranges.
fn source_ranges_of(record: &ClusterRecord, node_port: u16) -> Vec<String> {
    let mut services = record.services.iter();
    let service = services.find(|service| service.ports.values().any(|it| *it == node_port));
    service.map_or_else(Vec::new, |service| service.route.source_ranges.clone())
}

/// The nodes that a frontend forwards to.
fn targets<'a>(
    record: &'a ClusterRecord,
    members: &BTreeSet<NodeName>,
    leads_to: impl Fn(&NodeConfig) -> bool,
) -> impl Iterator<Item = &'a SpecNode> {
    let nodes = record.spec.nodes.iter();
    let nodes =
        nodes.filter(|node| leads_to(&node.config) && !is_being_removed(record, node, members));
    let (away, here): (Vec<_>, Vec<_>) = nodes.partition(|node| is_away(record, node));
    if here.is_empty() { away } else { here }.into_iter()
}

fn service_frontends(record: &ClusterRecord, members: &BTreeSet<NodeName>) -> Vec<Frontend> {
    let has_workers = record.spec.nodes.iter().any(|node| node.config.worker);
    let frontend = |route: &Route, port: u16, node_port: u16| {
        // With the traffic policy Local, the pods may be on control planes.
        let takes_control_planes = route.health_port.is_some() || !has_workers;
        let leads_to = |node: &NodeConfig| node.worker || (node.member && takes_control_planes);
        let backend = |node: &SpecNode| {
            let is_served = |address: &&str| match address.contains(':') {
                true => !route.lacks_ipv6,
                false => !route.lacks_ipv4,
            };
            Some(Backend {
                address: node.config.addresses().find(is_served)?.to_owned(),
                ..backend(node, node_port)
            })
        };
        Frontend {
            name: entrances::frontend_name(port),
            port: port.into(),
            backends: Vec::from_iter(targets(record, members, leads_to).filter_map(backend)),
            check: HealthCheck::KubeProxy as i32,
            service: Some(ServiceFrontend {
                health_port: route.health_port.unwrap_or(KUBE_PROXY_HEALTH).into(),
                source_ranges: route.source_ranges.clone(),
                proxy_protocol: route.proxy_protocol,
                client_affinity: route.client_affinity,
            }),
            source_ranges: Vec::new(),
        }
    };
    let mut frontends = Vec::new();
    for service in &record.services {
        for (port, node_port) in &service.ports {
            frontends.push(frontend(&service.route, *port, *node_port));
        }
    }
    frontends
}

/// Builds the configuration of a node-local proxy, which is the same on every node.
pub fn local_proxy(spec: &Spec, members: &BTreeSet<NodeName>) -> ConfigureLoadBalancer {
    with_digest(ConfigureLoadBalancer {
        frontends: vec![api_frontend(spec, API.to_owned(), LOCAL_PROXY.1, members)],
        ..ConfigureLoadBalancer::default()
    })
}

fn with_digest(mut action: ConfigureLoadBalancer) -> ConfigureLoadBalancer {
    action.digest = desired::digest(&action).0;
    action
}

fn api_frontend(spec: &Spec, name: String, port: u16, members: &BTreeSet<NodeName>) -> Frontend {
    let is_listed = |node: &&SpecNode| members.contains(&NodeName(node.config.name.clone()));
    let backends = spec.members().filter(is_listed);
    Frontend {
        name,
        port: port.into(),
        backends: backends
            .map(|node| backend(node, spec.api_port()))
            .collect(),
        check: if spec.has_kubernetes() {
            HealthCheck::Readyz
        } else {
            HealthCheck::Etcd
        } as i32,
        service: None,
        source_ranges: Vec::new(),
    }
}

fn backend(node: &SpecNode, port: u16) -> Backend {
    Backend {
        name: node.config.name.clone(),
        address: node.config.address.clone(),
        port: port.into(),
    }
}

/// Whether `node` is being removed and must leave the extra frontends. A control plane stays for as long as it is an API backend.
fn is_being_removed(record: &ClusterRecord, node: &SpecNode, members: &BTreeSet<NodeName>) -> bool {
    let name = NodeName(node.config.name.clone());
    let Some(removal) = record.active.removal().filter(|it| it.node == name) else {
        return false;
    };
    // Load balancers that serve only Services have no API backends.
    if node.config.member && record.spec.mode == Mode::Managed {
        return !members.contains(&name);
    }
    // Another machine joins before the drain, and this node may be the only backend until then.
    let is_replaced = removal.replacement.as_ref().is_some_and(|new| *new != name);
    !is_replaced || removal.dead || removal.drained || removal.is_irreversible()
}

/// Health checks would notice a reboot only after some clients have.
fn is_away(record: &ClusterRecord, node: &SpecNode) -> bool {
    let maintenance = record.active.maintenance();
    maintenance.is_some_and(|planned| planned.is_away(&NodeName(node.config.name.clone())))
}

/// Ports under which this load balancer serves the API.
fn api_ports(record: &ClusterRecord, node: &str) -> BTreeSet<u16> {
    let mut ports = BTreeSet::new();
    if record.spec.mode != Mode::Managed || is_retired(record, node) {
        return ports;
    }
    ports.insert(desired::address(record.spec.cluster.endpoint.as_ref()).port);
    if let Some(rotation) = record.active.endpoint_rotation() {
        ports.insert(rotation.target.port);
        if let Some(other) = &rotation.previous
            && rotation.stage < EndpointRotationStage::Retire
        {
            ports.insert(other.port);
        }
    }
    // The endpoint is a control plane's own server, and this node runs one too.
    if record.spec.node(node).is_some_and(|it| it.config.member) {
        ports.remove(&record.spec.api_port());
    }
    ports
}

/// The frontend name for each port. The frontend that clients used before a rotation keeps its name throughout, even in a rollback, because
/// HAProxy restores the health of its servers by name after a reload.
fn api_names(record: &ClusterRecord, node: &str) -> Vec<(u16, String)> {
    let rotation = record.active.endpoint_rotation();
    let before = rotation.and_then(|it| match it.rolling_back {
        true => Some(it.target.port),
        false => Some(it.previous.as_ref()?.port),
    });
    let mut ports: Vec<u16> = api_ports(record, node).into_iter().collect();
    ports.sort_by_key(|port| Some(*port) != before);
    let name = |at: usize, port: u16| match at {
        0 => API.to_owned(),
        _ => format!("{API}-{port}"),
    };
    let ports = ports.into_iter().enumerate();
    ports.map(|(at, port)| (port, name(at, port))).collect()
}

/// The frontends that serve only the old address: all of them on a load balancer that is being retired, or else those on the old port.
pub fn retiring_frontends(record: &ClusterRecord, node: &str) -> BTreeSet<String> {
    let rotation = record.active.endpoint_rotation();
    let Some((rotation, other)) = rotation.and_then(|it| Some((it, it.previous.as_ref()?))) else {
        return BTreeSet::new();
    };
    let retires = retired_after(record, rotation).contains(node);
    api_names(record, node)
        .into_iter()
        .filter(|(port, _)| retires || (*port == other.port && *port != rotation.target.port))
        .map(|(_, name)| name)
        .collect()
}

pub fn serves_api(record: &ClusterRecord, node: &str) -> bool {
    !api_ports(record, node).is_empty()
}

fn is_retired(record: &ClusterRecord, node: &str) -> bool {
    let at_rest = !record.endpoint.retired.contains(node);
    !match record.active.endpoint_rotation() {
        None => at_rest,
        Some(rotation) => {
            let afterwards = !retired_after(record, rotation).contains(node);
            let until_then = at_rest || is_served_by(record, node, rotation);
            afterwards || (until_then && rotation.stage < EndpointRotationStage::Retire)
        }
    }
}

/// The load balancers that `address` leads to: the one with that address or name, or all of them if it is the virtual IP.
fn balancers_at(record: &ClusterRecord, address: &Address) -> BTreeSet<String> {
    let is_virtual = record.spec.virtual_ip.as_ref() == Some(&address.host);
    let is_server_port = address.port == record.spec.api_port();
    record
        .spec
        .balancers()
        .filter(|node| !(node.config.member && is_server_port))
        .filter(|node| {
            is_virtual || [&node.config.address, &node.config.name].contains(&&address.host)
        })
        .map(|node| node.config.name.clone())
        .collect()
}

/// Whether clients of the old address may use this load balancer. A rollback can move away from one that was retired earlier.
fn is_served_by(record: &ClusterRecord, node: &str, rotation: &EndpointRotation) -> bool {
    match &rotation.previous {
        Some(other) if !rotation.previous_external => {
            let balancers = balancers_at(record, other);
            balancers.is_empty() || balancers.contains(node)
        }
        Some(_) | None => false,
    }
}

/// The load balancers that no longer serve the API after the rotation: the one at the old address, or all of them if the new address is
/// external. A DNS name that matches no node may resolve to any of them.
pub fn retired_after(record: &ClusterRecord, rotation: &EndpointRotation) -> BTreeSet<String> {
    let name = |node: &SpecNode| node.config.name.clone();
    if record.spec.mode != Mode::Managed {
        return BTreeSet::new();
    }
    if rotation.external {
        return record.spec.balancers().map(name).collect();
    }
    let Some(other) = &rotation.previous else {
        return record.endpoint.retired.clone();
    };
    let old = balancers_at(record, other);
    let new = balancers_at(record, &rotation.target);
    if new.is_empty() {
        // A name that replaces the virtual IP usually resolves to it.
        let from_virtual = record.spec.virtual_ip.as_ref() == Some(&other.host);
        let to_member = (record.spec.members()).any(|it| it.config.address == rotation.target.host);
        return match from_virtual && !to_member {
            true => record.endpoint.retired.clone(),
            false => old,
        };
    }
    &(&record.endpoint.retired | &old) - &new
}
