//! Puts the planner's assessment of what a cluster survives into words, for `plan` and `status`.

use super::storage;
use crate::agents::AgentStates;
use crate::shared::Shared;
use quorate_planner::health::lacks_proxy;
use quorate_planner::model::{Address, Balancing, DesiredState, Facts};
use quorate_planner::safety::availability::layout::{
    self, Group, Host, Layout, Part, Surroundings,
};
use quorate_planner::safety::availability::{Weakness, assess};
use quorate_proto::v1::{Availability, Code, Loss, Problem};
use quorate_spec::Spec;
use quorate_text::names::at_most;
use std::collections::BTreeSet;

/// How many names a sentence lists. A fault can affect thousands of nodes.
const MAX_NAMES: usize = 5;

pub fn surroundings(
    shared: &Shared,
    spec: &Spec,
    desired: &DesiredState,
    agents: &AgentStates,
) -> Surroundings {
    let connected = agents.values().filter(|it| it.connected);
    let views = connected.filter_map(|it| it.report.as_ref()?.endpoint.as_ref());
    let resolved: BTreeSet<&String> = views
        .flat_map(|it| &it.resolved)
        .filter(|it| it.host.eq_ignore_ascii_case(&desired.endpoint.address.host))
        .flat_map(|it| &it.addresses)
        .collect();
    Surroundings {
        resolved: resolved.into_iter().cloned().collect(),
        dns_disabled: spec.disables_dns(),
        coordinators: Some(Group::of_coordinators(&shared.coordinator_facts())),
        ceph: storage::ceph(spec, storage::view(spec, agents, shared.now()))
            .as_ref()
            .map(storage::groups),
        without_endpoint: spec.cluster.name == quorate_proto::coordinators::CLUSTER,
    }
}

/// What the cluster survives once it matches its file.
pub fn planned(desired: &DesiredState, around: &Surroundings) -> Availability {
    let layout = layout::planned(desired, around);
    describe(&layout, &layout, desired, around, desired.node_local)
}

/// What the cluster survives now.
pub fn live(facts: &Facts, desired: &DesiredState, around: &Surroundings) -> Availability {
    let proxy_down = (desired.nodes.iter()).any(|it| lacks_proxy(facts, desired, it));
    describe(
        &layout::live(facts, desired, around),
        &layout::planned(desired, around),
        desired,
        around,
        desired.node_local && !proxy_down,
    )
}

/// One change of a vendor's application cures all that a single control plane lacks, and its customer has no cluster file.
pub fn advise_customer(availability: &mut Availability) {
    for problem in &mut availability.single_points_of_failure {
        problem.next = "add two machines in the console, which then sets up high availability: quorate console".to_owned();
    }
}

/// `proxied` says that every node reaches the API servers without the endpoint.
fn describe(
    layout: &Layout,
    in_file: &Layout,
    desired: &DesiredState,
    around: &Surroundings,
    proxied: bool,
) -> Availability {
    let found = assess(layout, desired);
    // The parts are ordered, so the endpoint comes first only if etcd and the API survive.
    let outside_only = |parts: &BTreeSet<Part>| proxied && parts.first() == Some(&Part::Endpoint);
    let loss = |machine: &str, zone: &str, parts: &BTreeSet<Part>| Loss {
        machine: machine.to_owned(),
        zone: zone.to_owned(),
        down: keys(parts),
        outside_clients_only: outside_only(parts),
    };
    let machines = found.machines.iter();
    let zones = found.zones.iter();
    let machines = machines.map(|(name, parts)| loss(&name.0, "", parts));
    let zones = zones.map(|(zone, parts)| loss("", zone, parts));
    let all_zones = BTreeSet::from_iter(desired.nodes.iter().filter_map(|it| it.zone.as_ref()));
    let lacking = |part: &Part| format!("too few machines are known to work for {}", noun(*part));
    let mut notes: Vec<String> = found.down.iter().map(lacking).collect();
    notes.extend(host_note(&layout.host, desired, around));
    if layout.unknown.contains(&Part::Dns) {
        notes.push(
            "where DNS runs is unknown: no control plane reports it, or the cluster has no CoreDNS Deployment"
                .into(),
        );
    }
    let problem = |weakness: &Weakness| match weakness {
        Weakness::Machines(part, nodes) => {
            let spare = in_file.groups.get(part).and_then(Group::spare);
            let cure = machine_cure(*part, spare > Some(0), &layout.host, desired);
            let outside = nodes
                .iter()
                .all(|it| found.machines.get(it).is_some_and(outside_only));
            single_point(*part, "", nodes, outside).next(cure)
        }
        Weakness::Zones(part, zones) => {
            let outside = zones
                .iter()
                .all(|it| found.zones.get(it).is_some_and(outside_only));
            single_point(*part, "zone ", zones, outside).next(zone_cure(*part))
        }
    };
    Availability {
        tolerates: found.tolerates as u32,
        tolerates_at_most: found.tolerates_at_most as u32,
        losses: machines.chain(zones).collect(),
        other_machines: desired.nodes.len().saturating_sub(found.machines.len()) as u32,
        other_zones: all_zones.len().saturating_sub(found.zones.len()) as u32,
        single_points_of_failure: found.weaknesses.iter().map(problem).collect(),
        unknown: keys(&layout.unknown),
        down: keys(&found.down),
        notes,
    }
}

fn host_note(host: &Host, desired: &DesiredState, around: &Surroundings) -> Option<String> {
    let name = &desired.endpoint.address.host;
    let resolved = list(&Vec::from_iter(&around.resolved));
    match host {
        Host::External => Some(format!(
            "{name} is an external load balancer, whose own availability is not judged"
        )),
        Host::Unverified(nodes) => {
            let mut note = format!(
                "quorate cannot know whether {name} fails over when one of {} is lost",
                list(&Vec::from_iter(nodes))
            );
            if !resolved.is_empty() {
                note += &format!("; nodes resolve it to {resolved}");
            }
            // With one machine behind the name, there is nothing to fail over to.
            (nodes.len() > 1).then_some(note)
        }
        Host::Machine(_) | Host::VirtualIp => {
            (!resolved.is_empty()).then(|| format!("nodes resolve {name} to {resolved}"))
        }
    }
}

/// Describes a single point of failure of `part`. The message puts `kind` directly before the names.
fn single_point(part: Part, kind: &str, names: &[impl ToString], outside_only: bool) -> Problem {
    let any = if names.len() > 1 { "any one of " } else { "" };
    let names = list(names);
    let lost = noun(part);
    let mut what = format!("the loss of {any}{kind}{names} takes down {lost}");
    if outside_only && part == Part::Endpoint {
        what += " for outside clients; nodes keep working through their own proxies";
    }
    let code = match part {
        Part::Etcd => Code::SinglePointEtcd,
        Part::ApiServers => Code::SinglePointApiServers,
        Part::Endpoint => Code::SinglePointEndpoint,
        Part::Dns => Code::SinglePointDns,
        Part::CephMonitors | Part::CephOsds => Code::SinglePointCeph,
        Part::Coordinator => Code::SinglePointCoordinator,
    };
    Problem::new(code, what).at(format!("{kind}{names}"))
}

/// `redundant` says that the cluster file already provides a spare machine for this part.
fn machine_cure(part: Part, redundant: bool, host: &Host, desired: &DesiredState) -> String {
    let cure = match (part, redundant) {
        (Part::Dns, true) => "run `quorate apply -f FILE` to spread DNS",
        (Part::Dns, false) => "add a second node to the cluster file",
        (Part::CephMonitors, _) => {
            "run three monitors on three nodes, and bring back those that are down"
        }
        (Part::CephOsds, _) => {
            "keep three copies of each pool on different nodes, and bring back the OSDs that are down"
        }
        (Part::Coordinator, _) => {
            "the cluster would keep running, but nothing would repair it; have three coordinators: `quorate coordinator add NODE...`"
        }
        (_, true) => "bring the other machines into service; `quorate check` shows what is wrong",
        (Part::Etcd, false) if !desired.has_kubernetes() => {
            "list three nodes with the role etcd in the cluster file"
        }
        (Part::Etcd, false) => {
            "list three control planes in the cluster file, or three etcd nodes if etcd is external"
        }
        (Part::ApiServers, false) => "add more control planes to the cluster file",
        (Part::Endpoint, false) => return endpoint_cure(host, desired),
    };
    cure.to_owned()
}

fn endpoint_cure(host: &Host, desired: &DesiredState) -> String {
    let mut steps = Vec::new();
    if desired.balancers().count() < 2 || desired.balancing == Balancing::None {
        steps.push(
            "give two nodes the role load-balancer with loadBalancer.mode: managed".to_owned(),
        );
    }
    match &desired.virtual_ip {
        Some(_) if *host == Host::VirtualIp => {}
        Some(address) => {
            let target = Address {
                host: address.clone(),
                port: desired.endpoint.address.port,
            };
            // A load balancer on a control plane cannot listen on the port of its API server.
            let shares_port = matches!(host, Host::Machine(name) if desired.node(name).is_some_and(|it| it.control_plane));
            steps.push(match shares_port {
                true => format!("run `quorate endpoint rotate ADDRESS` with the virtual IP {address}"),
                false => format!("run `quorate endpoint rotate {target}`"),
            });
        }
        None => steps.push(
            "set loadBalancer.virtualIP and use it as the endpoint (in a running cluster: `quorate endpoint rotate ADDRESS`)".to_owned(),
        ),
    }
    let mut cure = steps.join(", then ");
    if desired.has_kubernetes() && !desired.node_local {
        cure += "; loadBalancer.nodeLocal: true keeps the nodes working without the endpoint";
    }
    cure
}

fn zone_cure(part: Part) -> &'static str {
    match part {
        Part::Etcd => "spread the etcd voters over three zones, each with fewer than half of them",
        Part::ApiServers => "run a control plane in another zone",
        Part::CephMonitors | Part::CephOsds => "spread Ceph over three zones",
        Part::Coordinator => "spread the coordinators over three zones",
        Part::Endpoint => "run a load balancer in another zone",
        Part::Dns => "with nodes in two zones, run `quorate apply -f FILE` to spread DNS",
    }
}

fn keys(parts: &BTreeSet<Part>) -> Vec<String> {
    parts.iter().map(Part::to_string).collect()
}

fn noun(part: Part) -> &'static str {
    match part {
        Part::Etcd => "etcd",
        Part::ApiServers => "the Kubernetes API",
        Part::Endpoint => "the endpoint",
        Part::Dns => "DNS",
        Part::CephMonitors => "the quorum of Ceph's monitors",
        Part::CephOsds => "volumes in Ceph",
        Part::Coordinator => "the coordinator",
    }
}

fn list(names: &[impl ToString]) -> String {
    at_most(MAX_NAMES, names)
}
