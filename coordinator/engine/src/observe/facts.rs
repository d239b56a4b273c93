//! Builds the planner's [`Facts`] from [`Sources`].

#[cfg(test)]
mod tests;

use super::etcd::{etcd_view, is_present, member_list};
use super::sources::{Sources, fresh_report, is_fresh, kube_views};
use super::tracker::Tracker;
use super::{endpoint, isolation, liveness, orphans, services, volumes};
use crate::agents::AgentState;
use quorate_planner::model::*;
use quorate_proto::entrances::split_digest;
use quorate_proto::v1::{BackendState, EtcdView, LoadBalancerView, NodeReport, PatchState};
use quorate_state::desired;
use quorate_state::load_balancer::{self, API};
use std::collections::{BTreeMap, BTreeSet};

pub fn facts(sources: &Sources<'_>, tracker: &mut Tracker) -> Facts {
    let mut nodes = BTreeMap::new();
    let mut views: Vec<(&str, &EtcdView)> = Vec::new();
    for node in &sources.desired.nodes {
        let agent = sources.agents.get(&node.name.0);
        if let Some(view) = agent.and_then(|agent| etcd_view(sources, agent)) {
            views.push((&node.name.0, view));
        }
        let mut known = node_facts(sources, &node.name, agent);
        let report = agent.and_then(|agent| fresh_report(sources, agent));
        let present = report.map(|it| is_present(it.etcd.as_ref()));
        let ended = sources.past.end_of(&node.name.0);
        known.etcd_down_since =
            tracker.observe_etcd(&node.name, present.as_ref(), Time(ended.at_ms), sources.now);
        nodes.insert(node.name.clone(), known);
    }
    if let Some(added) = &tracker.added {
        added.discard_older(sources, &mut views);
    }
    tracker.down.retain(|name, _| nodes.contains_key(name));
    let dialers = endpoint::old_endpoint_clients(sources);
    tracker.observe_old_endpoint_clients(&dialers, sources.now);
    let servers = sources.desired.control_planes().map(|it| &it.name);
    let out = servers.map(|it| (it, is_out_of_balancers(sources, &nodes, it)));
    tracker.observe_balancers(out, sources.now);
    let follow = views.iter().filter(|(_, it)| it.running && it.leader != 0);
    tracker.observe_followers(follow.map(|(_, it)| it.member_id), sources.now);
    let list = tracker.observe(member_list(&views), sources.now);
    liveness::observe(sources, &list, &mut nodes, &mut tracker.liveness);
    let names = |set: &BTreeSet<String>| set.iter().cloned().map(NodeName).collect();
    Facts {
        nodes,
        etcd: EtcdFacts {
            list,
            stable_since: tracker.stable_since(),
            unstable_since: tracker.observe_instability(sources.now),
            unknown_since: tracker.unknown,
        },
        bootstrap_node: sources.record.bootstrap_node.clone().map(NodeName),
        membership_lock: sources.membership_lock.clone(),
        dirty: names(&sources.record.dirty),
        survivors: names(&sources.record.survivors),
        unadopted: sources.record.unadopted().cloned().map(NodeName).collect(),
        running: sources.running.clone().into(),
        failures: sources.failures.to_vec().into(),
        objects: endpoint::objects(sources),
        missed_endpoint_rotation: names(&sources.record.endpoint.missed_rotation),
        verify_balancer: sources.verify_balancer,
        probed: sources.past.probed.clone(),
        probe_was_blind: sources.past.probe_was_blind,
        old_endpoint_unused_since: tracker.quiet,
        old_endpoint_clients: dialers.by,
        stale_proxies: endpoint::stale_proxies(sources),
        formation: sources.record.formation,
        may_hold_data: names(&sources.record.may_hold_data),
        out_of_balancers_since: tracker.out.clone(),
        out_of_service: sources
            .record
            .out_of_service
            .iter()
            .map(|(name, out)| (NodeName(name.clone()), out.clone()))
            .collect(),
        storage: sources.storage.clone(),
        untidy_ceph: untidy_ceph(sources),
        fencing_armed: isolation::armed(sources.record, sources.desired),
        orphaned_nodes: orphans::observe(sources, tracker),
        dns: dns(sources),
        coordinators: sources.coordinators.clone(),
        cordoned: cordoned(sources),
        volumes: volumes::facts(sources),
        services: services::facts(sources),
        config_changed: (sources.record.uploaded_documents.as_ref())
            .is_some_and(|it| *it != sources.record.spec.cluster.kubeadm_documents),
    }
}

/// Cluster DNS as the first control plane that knows it sees it. That is also the one that runs the step, so its report follows the step.
fn dns(sources: &Sources<'_>) -> Observed<DnsFacts> {
    let mut views = kube_views(sources).into_iter();
    let view = views.find_map(|(_, kube)| kube.dns.as_ref());
    view.map_or(Observed::Unknown, |view| {
        Observed::Known(DnsFacts {
            nodes: view.nodes.iter().cloned().map(NodeName).collect(),
            spread: view.spread,
            managed: view.managed,
        })
    })
}

fn cordoned(sources: &Sources<'_>) -> BTreeSet<NodeName> {
    let views = kube_views(sources).into_iter();
    let objects = views.flat_map(|(_, kube)| &kube.nodes);
    let cordoned = objects.filter(|node| node.unschedulable);
    cordoned.map(|node| NodeName(node.name.clone())).collect()
}

fn untidy_ceph(sources: &Sources<'_>) -> Option<NodeName> {
    sources.record.spec.storage.as_ref()?.rook_namespace()?;
    kube_views(sources).into_iter().find_map(|(agent, kube)| {
        let ceph = kube.storage.as_ref()?.ceph.as_ref()?;
        ceph.untidy.then(|| NodeName(agent.name.clone()))
    })
}

/// Whether all reachable load balancers and local proxies have dropped the control plane. `None` if one has not reported.
fn is_out_of_balancers(
    sources: &Sources<'_>,
    nodes: &BTreeMap<NodeName, NodeFacts>,
    node: &NodeName,
) -> Option<bool> {
    let central = sources
        .desired
        .balancers()
        .filter_map(|it| nodes.get(&it.name));
    let central = central.filter(|it| it.connected || it.may_reconnect(sources.now));
    let central = Vec::from_iter(central.map(|it| it.balancer.known()));
    let proxies = nodes
        .values()
        .filter_map(|it| it.local_proxy.known()?.as_ref());
    let mut all = central.iter().flatten().copied().chain(proxies);
    match all.any(|it| it.running && it.members.contains(node)) {
        true => Some(false),
        false => central.iter().all(Option::is_some).then_some(true),
    }
}

fn node_facts(sources: &Sources<'_>, name: &NodeName, agent: Option<&AgentState>) -> NodeFacts {
    let Some(agent) = agent else {
        return NodeFacts::default();
    };
    let mut facts = NodeFacts {
        enrolled: true,
        connected: agent.connected && is_fresh(sources, agent, agent.last_seen_ms),
        last_seen: Time(agent.last_seen_ms.max(sources.started_ms)),
        seen_since_start: agent.last_seen_ms >= sources.started_ms,
        is_other_version: agent.is_other_version(),
        preflight_fatal: preflight_fatal(sources, name),
        ..NodeFacts::default()
    };
    let Some(report) = fresh_report(sources, agent) else {
        return facts;
    };
    let markers = markers(sources, name, report);
    facts.etcd_running = Observed::Known(report.etcd.as_ref().is_some_and(|view| view.running));
    facts.api_ready = Observed::Known(report.kube.as_ref().is_some_and(|it| it.api_ready));
    facts.balancer = Observed::Known(balancer(sources, name, report));
    facts.local_proxy = Observed::Known(report.local_proxy.as_ref().map(|view| {
        haproxy(view, |members| {
            load_balancer::local_proxy(&sources.record.spec, members).digest
        })
    }));
    facts.kubelet_healthy =
        Observed::Known(report.kube.as_ref().is_some_and(|it| it.kubelet_healthy));
    let boot_id = agent.host().map(|it| &it.boot_id);
    let boot_id = boot_id.filter(|it| !it.is_empty());
    facts.boot_id = boot_id.cloned().map_or(Observed::Unknown, Observed::Known);
    facts.markers = Observed::Known(markers);
    facts.endpoint = endpoint::endpoint(report, sources.desired.node_local);
    facts.oldest_issue_unix = endpoint::oldest_issue(report);
    facts.expired = endpoint::has_expired(report, sources.now);
    facts
}

fn preflight_fatal(sources: &Sources<'_>, name: &NodeName) -> Vec<String> {
    let wanted = sources.desired.node(name).map(|it| &it.markers.preflight.0);
    let findings = sources.findings.get(&name.0);
    let current = findings.filter(|it| Some(&it.digest) == wanted);
    current.map(|it| it.fatal()).unwrap_or_default()
}

fn markers(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> Markers {
    let none = quorate_proto::v1::Markers::default();
    let wire = report.markers.as_ref().unwrap_or(&none);
    let ours = !wire.cluster_id.is_empty() && wire.cluster_id == sources.record.id;
    let set = |marker: &str| ours && !marker.is_empty();
    let configured = wire.configured_nodes.iter().filter(|_| ours);
    Markers {
        preflight: Digest(wire.preflight.clone()),
        install: Digest(wire.install.clone()),
        images: Digest(wire.images.clone()),
        packages: Digest(wire.packages.clone()),
        files: Digest(wire.files.clone()),
        // A dedicated load balancer has no cluster ID marker, and a node gets its proxy before it has one.
        claimed: ours
            || !wire.load_balancer.is_empty()
            || (wire.cluster_id.is_empty() && !wire.local_proxy.is_empty()),
        // An installation that fails leaves no marker, but its preflight has one.
        provisioned: wire.cluster_id.is_empty()
            && [&wire.preflight, &wire.install, &wire.files]
                .iter()
                .any(|it| !it.is_empty()),
        ca: set(&wire.ca),
        bootstrapped: set(&wire.init),
        prepared: set(&wire.prepared),
        outdated: set(&wire.prepared)
            && !set(&wire.finished)
            && desired::is_outdated(sources.record, name, &wire.prepared),
        update_prepared: sources.record.update.run.active
            && wire.prepared_update == desired::update_digest(sources.record),
        patch: match wire.patch() {
            PatchState::Unspecified => PendingPatch::Nothing,
            PatchState::UpdatesPending => PendingPatch::Updates,
            PatchState::RebootPending => PendingPatch::Reboot,
        },
        finished: set(&wire.finished),
        worker: set(&wire.worker),
        etcd_servers: wire.etcd_servers.iter().cloned().collect(),
        manifests: Digest(if ours {
            wire.manifests.clone()
        } else {
            String::new()
        }),
        // This marker holds the cluster's ID itself, because a dedicated load balancer has no cluster ID marker.
        stopped: !wire.stopped.is_empty() && wire.stopped == sources.record.id,
        configured: configured
            .map(|(node, digest)| (NodeName(node.clone()), Digest(digest.clone())))
            .collect(),
    }
}

fn balancer(sources: &Sources<'_>, name: &NodeName, report: &NodeReport) -> BalancerFacts {
    let Some(view) = &report.load_balancer else {
        return BalancerFacts::default();
    };
    let facts = haproxy(view, |members| {
        load_balancer::action(sources.record, &name.0, members).digest
    });
    let virtual_ip = match view.virtual_ip.as_ref().filter(|it| it.running) {
        None => VirtualIpState::Off,
        Some(it) if it.held => VirtualIpState::Holder,
        Some(_) => VirtualIpState::Standby,
    };
    let lacks_keepalived =
        sources.desired.virtual_ip.is_some() && virtual_ip == VirtualIpState::Off;
    BalancerFacts {
        current: facts.current && !lacks_keepalived,
        retired: !load_balancer::serves_api(sources.record, &name.0),
        virtual_ip,
        pod_network: super::node_ports::pod_network(sources.record, view),
        ..facts
    }
}

/// `wanted` returns the digest of the desired configuration with these backends.
fn haproxy(
    view: &LoadBalancerView,
    wanted: impl Fn(&BTreeSet<NodeName>) -> String,
) -> BalancerFacts {
    let of_api = || view.backends.iter().filter(|b| b.frontend == API);
    let name = |backend: &BackendState| NodeName(backend.name.clone());
    let members = of_api().map(name).collect();
    let wanted = wanted(&members);
    let present = split_digest(&view.digest);
    let wanted = split_digest(&wanted);
    BalancerFacts {
        running: view.running,
        // HAProxy's global settings depend on whether it publishes Services at all.
        current: (present.0, present.1.is_some()) == (wanted.0, wanted.1.is_some()),
        stale_services: present.1 != wanted.1,
        publishes: present.1.is_some(),
        host_ports: (view.host_ports.iter())
            .filter_map(|port| u16::try_from(*port).ok())
            .collect(),
        up: of_api().filter(|b| b.up).map(name).collect(),
        members,
        ..BalancerFacts::default()
    }
}
