//! The filter that each node gets for its node ports, and the addresses in the pod network that the load balancers report in return (pure).

use crate::agents::AgentStates;
use quorate_planner::controllers::services::access;
use quorate_planner::model::{DesiredNode, Inputs, NodePortRules};
use quorate_proto::cidr;
use quorate_proto::v1::{LoadBalancerView, NodePortFilter, RestrictedPort};
use quorate_state::ClusterRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// A machine has a bridge and a tunnel in each IP family, and a few more while its pod network is replaced.
const MAX_POD_NETWORK_ADDRESSES: usize = 16;
/// An agent reports no more than these.
const MAX_REPORTED_ADDRESSES: usize = 32;

/// The addresses of machines, by their names.
type Addresses = BTreeMap<String, BTreeSet<String>>;

pub struct Filters {
    of_balancers: NodePortFilter,
    of_others: NodePortFilter,
}

impl Filters {
    /// `None` while the Services are unknown. The nodes then keep what they have.
    pub fn new(record: &ClusterRecord, cx: Inputs<'_>, agents: &AgentStates) -> Option<Self> {
        let rules = access::node_port_rules(cx)?;
        let balancers = balancer_addresses(record, cx, agents)?;
        Some(Self::with_rules(record, rules, &balancers))
    }

    fn with_rules(record: &ClusterRecord, rules: NodePortRules, balancers: &Addresses) -> Self {
        let has_pod_rule = holds_back_pods(record, &rules);
        let restricted = rules.restricted.into_iter().map(|port| RestrictedPort {
            protocol: port.protocol.to_string(),
            node_port: port.node_port.into(),
            source_ranges: port.source_ranges,
        });
        let mut admitted = addresses(record, balancers.keys());
        admitted.extend(balancers.values().flatten().cloned());
        admitted.sort();
        admitted.dedup();
        let of_others = NodePortFilter {
            cluster_id: record.id.clone(),
            restricted: restricted.collect(),
            balancers: admitted,
            ..NodePortFilter::default()
        };
        let spec = &record.spec;
        let mut of_balancers = NodePortFilter {
            pod_subnets: pod_subnets(record)
                .iter()
                .map(ToString::to_string)
                .collect(),
            ..of_others.clone()
        };
        if has_pod_rule {
            of_balancers.proxy_ports = rules.proxy_ports.into_iter().map(u32::from).collect();
            of_balancers.nodes = addresses(record, spec.nodes.iter().map(|it| &it.config.name));
        }
        Filters {
            of_balancers,
            of_others,
        }
    }

    /// `None` for a machine that has no node ports.
    pub fn of(&self, node: &DesiredNode) -> Option<Box<NodePortFilter>> {
        let filter = match node.balancer {
            true => &self.of_balancers,
            false => &self.of_others,
        };
        (node.control_plane || node.worker).then(|| Box::new(filter.clone()))
    }
}

/// The addresses that each load balancer has, because HAProxy connects from whichever one its routes choose. They are empty while no node
/// port is filtered, and `None` while the Services are unknown.
pub fn balancer_addresses(
    record: &ClusterRecord,
    cx: Inputs<'_>,
    agents: &AgentStates,
) -> Option<Addresses> {
    let rules = access::node_port_rules(cx)?;
    if rules.restricted.is_empty() && !holds_back_pods(record, &rules) {
        return Some(Addresses::new());
    }
    // A former load balancer serves its visitors until another one does.
    let is_balancer = |node: &DesiredNode| {
        let balancer = cx.facts.node(&node.name).balancer.known();
        node.balancer || balancer.is_some_and(|it| it.publishes)
    };
    let balancers = cx.desired.nodes.iter().filter(|node| is_balancer(node));
    let names = balancers.map(|node| &node.name.0);
    Some(Addresses::from_iter(names.map(|name| {
        (name.clone(), last_reported(record, agents, name))
    })))
}

/// HAProxy keeps serving while its agent is away, so the stored addresses stand in for a report.
fn last_reported(record: &ClusterRecord, agents: &AgentStates, name: &str) -> BTreeSet<String> {
    let report = agents.get(name).and_then(|agent| agent.report.as_ref());
    let Some(host) = report.and_then(|report| report.host.as_ref()) else {
        let stored = record.balancer_addresses.get(name);
        return stored.cloned().unwrap_or_default();
    };
    let reported = host.addresses.iter().take(MAX_REPORTED_ADDRESSES);
    let valid = reported.filter(|text| text.parse::<IpAddr>().is_ok());
    valid.cloned().collect()
}

/// A pod keeps its own address on the way to a node port of its own machine, so a single machine needs no rule.
fn holds_back_pods(record: &ClusterRecord, rules: &NodePortRules) -> bool {
    !rules.proxy_ports.is_empty() && record.spec.nodes.len() > 1
}

/// The addresses of these nodes, and the virtual IP.
fn addresses<'a>(record: &ClusterRecord, names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let nodes = names.filter_map(|name| record.spec.node(name));
    let own = nodes.flat_map(|node| node.config.addresses());
    let all = own.chain(record.spec.virtual_ip.as_deref());
    all.map(str::to_owned).collect()
}

fn pod_subnets(record: &ClusterRecord) -> Vec<cidr::IpNet> {
    cidr::parse_list(&record.spec.cluster.pod_subnet).unwrap_or_default()
}

/// They go into Traefik's arguments, so only single addresses of the pod network are taken.
pub fn pod_network(record: &ClusterRecord, view: &LoadBalancerView) -> Option<BTreeSet<String>> {
    let reported = view.pod_network.as_ref()?.addresses.iter();
    let subnets = pod_subnets(record);
    let addresses = reported
        .filter_map(|text| text.parse::<IpAddr>().ok())
        .filter(|address| subnets.iter().any(|subnet| subnet.contains(address)))
        .take(MAX_POD_NETWORK_ADDRESSES);
    Some(addresses.map(|address| address.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::AgentState;
    use quorate_planner::model::{self, Protocol, PublishedService, Route};
    use quorate_proto::v1::{HostFacts, NodeReport, PodNetworkAddresses};
    use quorate_state::{desired, load_balancer};

    const RANGE: &str = "192.0.2.0/24";

    fn record() -> ClusterRecord {
        let file = "
name: c
distribution: kubeadm
version: v1.33.4
ingress: traefik
kubernetes: {podSubnet: 10.244.0.0/16}
loadBalancer: {frontends: [{name: side, port: 81, backendPort: 30081, to: workers}]}
nodes:
  - {name: n1, address: 10.0.0.1, roles: [control-plane]}
  - {name: w1, address: 10.0.0.2, roles: [worker]}";
        ClusterRecord::new("c".into(), quorate_spec::resolve::valid(file))
    }

    #[test]
    fn each_node_admits_the_load_balancers_and_only_those_hold_back_their_pods() {
        let record = record();
        let desired = desired::desired_state(&record);
        let rules = NodePortRules {
            restricted: vec![model::RestrictedPort {
                protocol: Protocol::Udp,
                node_port: 30081,
                source_ranges: vec![RANGE.into()],
            }],
            proxy_ports: [30080].into(),
        };
        let balancers = Addresses::from([("n1".to_owned(), ["10.1.0.1".to_owned()].into())]);
        let filters = Filters::with_rules(&record, rules, &balancers);
        let of = |name| filters.of(desired.nodes.first(name).unwrap()).unwrap();
        for filter in [of("n1"), of("w1")] {
            assert_eq!(filter.balancers, ["10.0.0.1", "10.1.0.1"]);
            assert_eq!(filter.restricted[0].source_ranges, [RANGE]);
        }
        assert_eq!(of("n1").proxy_ports, [30080]);
        assert_eq!(of("n1").nodes, ["10.0.0.1", "10.0.0.2"]);
        assert!(of("w1").proxy_ports.is_empty());
    }

    #[test]
    fn a_load_balancer_has_its_reported_addresses_or_else_the_stored_ones() {
        let mut record = record();
        let stored = BTreeSet::from(["10.2.0.1".to_owned()]);
        record
            .balancer_addresses
            .insert("n1".into(), stored.clone());
        assert_eq!(last_reported(&record, &AgentStates::new(), "n1"), stored);

        let report = NodeReport {
            host: Some(HostFacts {
                addresses: vec!["10.1.0.1".into(), "0.0.0.0/0".into()],
                ..HostFacts::default()
            }),
            ..NodeReport::default()
        };
        let agent = AgentState {
            report: Some(report.into()),
            ..AgentState::default()
        };
        let agents = AgentStates::from([("n1".to_owned(), agent)]);
        let reported = last_reported(&record, &agents, "n1");
        assert_eq!(Vec::from_iter(reported), ["10.1.0.1"]);
    }

    #[test]
    fn a_frontend_to_a_node_port_has_the_source_ranges_of_its_service() {
        let mut record = record();
        record.services = vec![PublishedService {
            ports: [(8081, 30081)].into(),
            route: Route {
                source_ranges: vec![RANGE.into()],
                ..Route::default()
            },
            ..PublishedService::default()
        }];
        let order = load_balancer::action(&record, "n1", &BTreeSet::new());
        let side = order.frontends.iter().find(|it| it.name == "side").unwrap();
        assert_eq!(side.source_ranges, [RANGE]);
    }

    #[test]
    fn only_addresses_of_the_pod_network_are_taken_from_a_report() {
        let reported = ["10.244.0.1", "10.244.0.0/16", "192.0.2.1", "bridge"];
        let view = LoadBalancerView {
            pod_network: Some(PodNetworkAddresses {
                addresses: reported.map(String::from).into(),
            }),
            ..LoadBalancerView::default()
        };
        let taken = pod_network(&record(), &view);
        assert_eq!(taken, Some(["10.244.0.1".to_owned()].into()));
        assert_eq!(pod_network(&record(), &LoadBalancerView::default()), None);
    }
}
