//! The machines that each part of a cluster runs on, as the cluster file will make it or as it is observed.

use crate::health;
use crate::model::{
    Balancing, CoordinatorQuorum, DesiredNode, DesiredState, Facts, NodeName, Observed,
};
use crate::safety::quorum;
use std::collections::{BTreeMap, BTreeSet};

/// The names are values of the JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum_macros::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Part {
    Etcd,
    ApiServers,
    Endpoint,
    Dns,
    CephMonitors,
    CephOsds,
    /// The cluster serves without it, so it does not lower what the cluster tolerates.
    Coordinator,
}

/// A part works while `needed` of the machines in `up` do.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub up: BTreeSet<NodeName>,
    pub needed: usize,
}

impl Group {
    pub fn of_coordinators(coordinators: &CoordinatorQuorum) -> Self {
        Group {
            up: coordinators.up.clone(),
            needed: quorum::quorum(coordinators.voters),
        }
    }

    fn any_of<'a>(nodes: impl Iterator<Item = &'a DesiredNode>) -> Self {
        Group {
            up: nodes.map(|it| it.name.clone()).collect(),
            needed: 1,
        }
    }

    /// How many machines may fail. `None` if too few work already.
    pub fn spare(&self) -> Option<usize> {
        self.up.len().checked_sub(self.needed)
    }
}

/// What the endpoint's host is.
#[derive(Clone, Debug, PartialEq)]
pub enum Host {
    /// One machine's own address or name.
    Machine(NodeName),
    VirtualIp,
    /// A name or address that leads to some of these machines. Whether it fails over is unknown.
    Unverified(BTreeSet<NodeName>),
    /// An external load balancer, which is not judged.
    External,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    /// A part is absent if the cluster lacks it, if it is not judged, or if its machines are unknown.
    pub groups: BTreeMap<Part, Group>,
    /// The parts that may tolerate less than their group suggests, or whose machines are unknown.
    pub unknown: BTreeSet<Part>,
    pub host: Host,
}

/// What the layout depends on besides the facts and the desired state.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The addresses that nodes resolve the endpoint's name to.
    pub resolved: BTreeSet<String>,
    /// The cluster file disables CoreDNS.
    pub dns_disabled: bool,
    /// The machines of the coordinators, which need not be in the cluster.
    pub coordinators: Option<Group>,
    /// The cluster's clients call its members directly.
    pub without_endpoint: bool,
    /// The groups of Ceph as it is, if the cluster has one.
    pub ceph: Option<Observed<BTreeMap<Part, Group>>>,
}

/// The nodes that the cluster file makes etcd voters.
pub fn voters(desired: &DesiredState) -> impl Iterator<Item = &DesiredNode> {
    desired.etcd_members()
}

/// The cluster as its file will make it.
pub fn planned(desired: &DesiredState, around: &Surroundings) -> Layout {
    let mut layout = serving(desired, around, None);
    let mut etcd = Group::any_of(voters(desired));
    etcd.needed = quorum::quorum(etcd.up.len());
    layout.groups.insert(Part::Etcd, etcd);
    if expects_dns(desired, around) {
        layout.groups.insert(Part::Dns, spread_dns(desired));
    }
    layout
}

/// The cluster as it is. Only machines that are known to work count.
pub fn live(facts: &Facts, desired: &DesiredState, around: &Surroundings) -> Layout {
    let mut layout = serving(desired, around, Some(facts));
    if let Ok(members) = facts.member_list() {
        let healthy = members.iter().filter(|it| it.is_healthy());
        let etcd = Group {
            up: healthy
                .filter_map(|it| it.name.clone())
                .map(NodeName)
                .collect(),
            needed: quorum::quorum(facts.voters()),
        };
        layout.groups.insert(Part::Etcd, etcd);
    } else {
        layout.unknown.insert(Part::Etcd);
    }
    if let Some(dns) = facts.dns.known() {
        // A pod on a dead node stays ready until Kubernetes notices.
        let alive = dns.nodes.iter().filter(|it| facts.node(it).connected);
        let up = alive.cloned().collect();
        layout.groups.insert(Part::Dns, Group { up, needed: 1 });
    } else if expects_dns(desired, around) {
        layout.unknown.insert(Part::Dns);
    }
    match &around.ceph {
        Some(Observed::Known(groups)) => layout.groups.extend(groups.clone()),
        Some(Observed::Unknown) => layout.unknown.extend([Part::CephMonitors, Part::CephOsds]),
        None => {}
    }
    layout
}

fn expects_dns(desired: &DesiredState, around: &Surroundings) -> bool {
    desired.has_kubernetes() && !around.dns_disabled
}

/// kubeadm runs two DNS pods. Any two nodes stand for theirs, in different zones if there are any.
fn spread_dns(desired: &DesiredState) -> Group {
    let nodes = || desired.workload_nodes();
    let first = nodes().next();
    let elsewhere = first.and_then(|first| nodes().find(|it| it.zone != first.zone));
    let second = elsewhere.or_else(|| nodes().nth(1));
    Group::any_of(first.into_iter().chain(second))
}

/// The API servers and the endpoint. Without facts, every machine works.
fn serving(desired: &DesiredState, around: &Surroundings, facts: Option<&Facts>) -> Layout {
    let host = host(desired, &around.resolved);
    let mut groups = BTreeMap::new();
    if around.without_endpoint {
        return Layout {
            groups,
            unknown: BTreeSet::new(),
            host: Host::VirtualIp,
        };
    }
    let is_affected =
        |it: &Group| it.spare().is_some() && it.up.iter().any(|it| desired.node(it).is_some());
    groups.extend(
        around
            .coordinators
            .clone()
            .filter(is_affected)
            .map(|it| (Part::Coordinator, it)),
    );
    if desired.has_kubernetes() {
        let serving = desired
            .control_planes()
            .filter(|node| facts.is_none_or(|it| health::serves(it, desired, node) == Some(true)));
        groups.insert(Part::ApiServers, Group::any_of(serving));
    }
    let candidates: Option<Vec<&DesiredNode>> = match &host {
        Host::Machine(name) => Some(desired.node(name).into_iter().collect()),
        Host::VirtualIp => Some(desired.balancers().collect()),
        Host::Unverified(names) => Some(names.iter().filter_map(|it| desired.node(it)).collect()),
        Host::External => None,
    };
    if let Some(mut candidates) = candidates {
        candidates.retain(|node| facts.is_none_or(|it| carries(it, desired, &host, node)));
        groups.insert(Part::Endpoint, Group::any_of(candidates.into_iter()));
    }
    let unverified = matches!(host, Host::Unverified(_)).then_some(Part::Endpoint);
    Layout {
        groups,
        unknown: unverified.into_iter().collect(),
        host,
    }
}

/// Whether this node answers on the endpoint, or would once the virtual IP has moved to it.
fn carries(facts: &Facts, desired: &DesiredState, host: &Host, node: &DesiredNode) -> bool {
    let known = facts.node(&node.name);
    if *host == Host::VirtualIp {
        health::forwards(facts, node) && known.runs_keepalived()
    } else if node.balancer && desired.balancing == Balancing::Managed {
        health::forwards(facts, node)
    } else if node.control_plane {
        health::serves(facts, desired, node) == Some(true)
    } else {
        known.connected
    }
}

/// `resolved` holds the addresses that nodes resolve the endpoint's name to.
pub fn host(desired: &DesiredState, resolved: &BTreeSet<String>) -> Host {
    let host = &desired.endpoint.address.host;
    let is_only =
        |address: &String| address == host || (resolved.len() == 1 && resolved.contains(address));
    if desired.virtual_ip.as_ref().is_some_and(is_only) {
        return Host::VirtualIp;
    }
    let mut central = desired.nodes.central();
    if let Some(node) =
        central.find(|it| is_only(&it.address) || it.name.0.eq_ignore_ascii_case(host))
    {
        return Host::Machine(node.name.clone());
    }
    let mut behind: Vec<&DesiredNode> = match desired.balancing {
        Balancing::External => return Host::External,
        Balancing::Managed => desired.balancers().collect(),
        Balancing::None => desired.control_planes().collect(),
    };
    let is_behind = |address: &String| behind.iter().any(|it| it.address == *address);
    if !resolved.is_empty() && resolved.iter().all(is_behind) {
        behind.retain(|it| resolved.contains(&it.address));
    }
    Host::Unverified(behind.iter().map(|it| it.name.clone()).collect())
}
