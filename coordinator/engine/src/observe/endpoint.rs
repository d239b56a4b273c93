//! Builds the facts about the endpoint: certificate SANs, endpoint references, and who still connects to the old
//! address.

use super::certificates::issued_unix;
use super::sources::{Sources, fresh_report};
use quorate_planner::model::*;
use quorate_proto::v1::{ClusterObjects, Endpoint, EndpointRefKind, NodeReport, ServingMember};
use quorate_spec::address::parse_host;
use quorate_state::{ClusterRecord, desired, load_balancer};
use std::collections::BTreeSet;

/// How often unapproved requests are reviewed. They do not match their nodes, and a kubelet makes a new one after about this long.
const REVIEW_INTERVAL_MS: u64 = 60_000;
/// The review interval for a node that just ran an order. Its kubelet may have made a request, and serves no logs until it is approved.
const FAST_REVIEW_INTERVAL_MS: u64 = 3_000;
/// The process name of kube-proxy.
const KUBE_PROXY: &str = "kube-proxy";

/// The endpoint facts in a node's report. If `node_local` is set, the kubelet of a control plane uses the proxy too.
pub fn endpoint(report: &NodeReport, node_local: bool) -> Observed<EndpointFacts> {
    let Some(view) = &report.endpoint else {
        return Observed::Unknown;
    };
    Observed::Known(EndpointFacts {
        serving: view.serving.as_ref().map(|serving| ServingFacts {
            names: canonical(&serving.names),
            fingerprint: serving.fingerprint.clone(),
        }),
        references: view
            .references
            .iter()
            .map(|reference| EndpointReference {
                location: reference.location.clone(),
                value: reference.value.clone(),
                follows: reference.kind() == EndpointRefKind::Follows
                    || (node_local && reference.location == "/etc/kubernetes/kubelet.conf"),
            })
            .collect(),
    })
}

/// Normalizes names to the spelling of the desired ones. Agents treat all spellings of a name as equal.
fn canonical(names: &[String]) -> BTreeSet<String> {
    let one = |name: &String| parse_host(name).unwrap_or_else(|_| name.clone());
    names.iter().map(one).collect()
}

/// Unknown until the agent has reported certificates at all.
pub fn oldest_issue(report: &NodeReport) -> Observed<Option<i64>> {
    if report.certificates.is_empty() {
        return Observed::Unknown;
    }
    let renewable = report.certificates.iter().filter(|it| it.renewable);
    Observed::Known(renewable.map(issued_unix).min())
}

/// Whether a renewable certificate has expired.
pub fn has_expired(report: &NodeReport, now: Time) -> Observed<bool> {
    if report.certificates.is_empty() {
        return Observed::Unknown;
    }
    // An unreadable certificate has no known expiry.
    let mut renewable = report.certificates.iter().filter(|it| it.renewable);
    Observed::Known(renewable.any(|it| it.not_after_unix != 0 && it.not_after_unix <= now.unix()))
}

/// The API objects as a control plane last read them, unless that was before the last write.
pub fn objects(sources: &Sources<'_>) -> Observed<ObjectFacts> {
    match newest_objects(sources) {
        None => Observed::Unknown,
        Some(objects) => Observed::Known(ObjectFacts {
            kubeadm: objects.kubeadm_endpoint.clone(),
            names: canonical(&objects.kubeadm_names),
            info: objects.info_endpoint.clone(),
            info_signed: objects.info_signed,
            proxy: objects.proxy_endpoint.clone(),
            proxies: objects
                .proxies
                .iter()
                .map(|(node, address)| (NodeName(node.clone()), address.clone()))
                .collect(),
            serving_requests: (objects.serving_requests.iter())
                .filter(|node| {
                    let ended = sources.past.ended.get(*node).map(|it| it.at_ms);
                    // On the approving node, the last order was the review itself.
                    let ordered = ended.filter(|at| *at != sources.past.approved_ms).map(Time);
                    is_due(Time(sources.past.approved_ms), ordered, sources.now)
                })
                .cloned()
                .map(NodeName)
                .collect(),
        }),
    }
}

/// Whether to review a node's request. `reviewed` is the time of the last review, and `ordered` is when the node's last order ended.
fn is_due(reviewed: Time, ordered: Option<Time>, now: Time) -> bool {
    let new = ordered.is_some_and(|it| now.since(it) < REVIEW_INTERVAL_MS);
    match new {
        true => now.since(reviewed) >= FAST_REVIEW_INTERVAL_MS,
        false => now.since(reviewed) >= REVIEW_INTERVAL_MS,
    }
}

fn newest_objects<'a>(sources: &Sources<'a>) -> Option<&'a ClusterObjects> {
    let reports = sources.desired.control_planes().filter_map(|node| {
        let agent = sources.agents.get(&node.name.0)?;
        let endpoint = fresh_report(sources, agent)?.endpoint.as_ref()?;
        let objects = endpoint.objects.as_ref()?;
        let read_ms = agent.reported_ms.saturating_sub(objects.age_ms.into());
        (read_ms >= sources.past.objects_ended_ms).then_some((read_ms, objects))
    });
    Some(reports.max_by_key(|(at, _)| *at)?.1)
}

/// The connected control planes, with the fingerprints of their serving certificates.
pub fn servers(facts: &Facts, desired: &DesiredState) -> Vec<ServingMember> {
    let answering = desired.control_planes().filter_map(|it| {
        let name = &it.name;
        let node = facts.node(&it.name);
        let serving = node.endpoint.known()?.serving.as_ref()?;
        (node.connected && !facts.missed_endpoint_rotation.contains(name)).then(|| ServingMember {
            name: name.0.clone(),
            fingerprint: serving.fingerprint.clone(),
        })
    });
    answering.collect()
}

/// The control planes that are expected behind the endpoint or the rotation's target. A node's own address leads only to that node.
pub fn servers_behind_target(facts: &Facts, desired: &DesiredState) -> Vec<ServingMember> {
    let rotation = desired.endpoint_rotation();
    let target = rotation.filter(|it| !it.external).map(|it| &it.target);
    let alone = target.and_then(|address| desired.control_plane_at(address));
    let mut servers = servers(facts, desired);
    servers.retain(|it| alone.is_none_or(|node| node.name.0 == it.name));
    servers
}

/// Endpoints whose connections the agents count.
pub fn watched(record: &ClusterRecord) -> Vec<Endpoint> {
    let Some(rotation) = record.active.endpoint_rotation() else {
        return Vec::new();
    };
    let other = rotation.previous.iter();
    other
        .chain([&rotation.target])
        .map(desired::endpoint)
        .collect()
}

/// The clients that still connect to the old address.
#[derive(Default)]
pub struct OldEndpointClients {
    /// Whether all reachable nodes have reported.
    pub known: bool,
    pub by: Vec<String>,
    /// The total number of connections through frontends that serve only the old address.
    pub total_connections: u64,
}

pub fn old_endpoint_clients(sources: &Sources<'_>) -> OldEndpointClients {
    let record = sources.record;
    let rotation = record.active.endpoint_rotation();
    let Some(other) = rotation.and_then(|it| it.previous.as_ref()) else {
        return OldEndpointClients::default();
    };
    let mut dialers = OldEndpointClients {
        known: true,
        ..OldEndpointClients::default()
    };
    let watched = desired::endpoint(other);
    for node in &sources.desired.nodes {
        let Some(agent) = sources.agents.get(&node.name.0).filter(|it| it.connected) else {
            continue; // The planner waits for disconnected nodes.
        };
        let Some(report) = fresh_report(sources, agent) else {
            dialers.known = false;
            continue;
        };
        if node.balancer {
            count_clients(record, &node.name.0, report, &mut dialers);
        }
        // A control plane keeps connecting to its own address, regardless of the endpoint.
        if !node.runs_workloads() || node.address == other.host {
            continue;
        }
        let mut dials = report.endpoint.iter().flat_map(|view| &view.dials);
        match dials.find(|it| it.endpoint.as_ref() == Some(&watched)) {
            None => dialers.known = false,
            Some(count) if count.established == 0 => {}
            Some(count) => dialers.by.push(format!(
                "{} ({} connections{})",
                node.name,
                count.established,
                programs(&count.programs)
            )),
        }
    }
    dialers
}

/// The nodes whose kube-proxy connects to the old address and has not been restarted yet. If it still connects after a restart, it was
/// configured elsewhere, and more restarts would not help.
pub fn stale_proxies(sources: &Sources<'_>) -> BTreeSet<NodeName> {
    let rotation = sources.record.active.endpoint_rotation();
    let Some(other) = rotation.and_then(|it| it.previous.as_ref()) else {
        return BTreeSet::new();
    };
    let old_address = desired::endpoint(other);
    let is_stale = |name: &&NodeName| {
        let agent = sources.agents.get(&name.0);
        let report = agent.and_then(|agent| fresh_report(sources, agent));
        !sources.past.restarted_proxies.contains(*name)
            && report.is_some_and(|it| proxy_dials(it, &old_address))
    };
    let nodes = sources.desired.nodes.iter().map(|node| &node.name);
    nodes.filter(is_stale).cloned().collect()
}

fn proxy_dials(report: &NodeReport, address: &Endpoint) -> bool {
    let dials = report.endpoint.iter().flat_map(|view| &view.dials);
    let mut to = dials.filter(|it| it.endpoint.as_ref() == Some(address));
    to.any(|it| it.programs.iter().any(|program| program == KUBE_PROXY))
}

fn programs(programs: &[String]) -> String {
    let distinct: BTreeSet<&str> = programs.iter().map(String::as_str).collect();
    if distinct.is_empty() {
        return String::new();
    }
    let list: Vec<&str> = distinct.into_iter().collect();
    format!(": {}", list.join(", "))
}

fn count_clients(
    record: &ClusterRecord,
    node: &str,
    report: &NodeReport,
    dialers: &mut OldEndpointClients,
) {
    let removal = load_balancer::retiring_frontends(record, node);
    let view = report.load_balancer.iter().flat_map(|view| &view.frontends);
    for frontend in view.filter(|it| removal.contains(&it.name)) {
        dialers.total_connections += frontend.total;
        if frontend.current > 0 {
            dialers.by.push(format!(
                "{} clients of the front end {} on {node}",
                frontend.current, frontend.name
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::{CertificateInfo, DialCount, EndpointView};

    #[test]
    fn the_request_of_a_new_kubelet_is_reviewed_soon() {
        for (reviewed, ordered, due) in [
            (99, Some(98), false),
            (97, Some(98), true),
            (97, Some(40), false),
            (41, None, false),
            (40, None, true),
        ] {
            let at = |seconds: u64| Time(seconds * 1_000);
            assert_eq!(
                is_due(at(reviewed), ordered.map(at), at(100)),
                due,
                "{reviewed} {ordered:?}"
            );
        }
    }

    #[test]
    fn expiry_is_judged_by_the_coordinators_clock() {
        let one = |renewable, not_after_unix| CertificateInfo {
            renewable,
            not_after_unix,
            ..CertificateInfo::default()
        };
        let at_100_s = |certificates: &[CertificateInfo]| {
            let report = NodeReport {
                certificates: certificates.to_vec(),
                ..NodeReport::default()
            };
            has_expired(&report, Time(100_000))
        };
        for (certificates, expected) in [
            (vec![], Observed::Unknown),
            (vec![one(true, 101), one(true, 100)], Observed::Known(true)),
            (vec![one(true, 101)], Observed::Known(false)),
            // One is renewed automatically, and the other is unreadable.
            (vec![one(false, 99), one(true, 0)], Observed::Known(false)),
        ] {
            assert_eq!(at_100_s(&certificates), expected, "{certificates:?}");
        }
    }

    #[test]
    fn a_kube_proxy_that_dials_an_address_is_seen() {
        let address = |host: &str| Endpoint::new(host, 6443);
        let dials = |host: &str, programs: &[&str]| DialCount {
            endpoint: Some(address(host)),
            established: 1,
            programs: programs.iter().map(|it| (*it).to_owned()).collect(),
        };
        for (dials, expected) in [
            (vec![dials("new", &["kube-proxy", "kubelet"])], true),
            (vec![dials("new", &["kubelet"])], false),
            (
                vec![dials("old", &["kube-proxy"]), dials("new", &[])],
                false,
            ),
            (vec![], false),
        ] {
            let report = NodeReport {
                endpoint: Some(EndpointView {
                    dials,
                    ..EndpointView::default()
                }),
                ..NodeReport::default()
            };
            assert_eq!(proxy_dials(&report, &address("new")), expected);
        }
    }

    #[test]
    fn a_name_is_the_same_in_each_spelling() {
        let names = ["API.example", "FD00:0::5", "*.Example"].map(str::to_owned);
        let expected = ["api.example", "fd00::5", "*.Example"].map(str::to_owned);
        assert_eq!(canonical(&names), expected.into());
    }
}
