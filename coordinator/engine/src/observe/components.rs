//! The health of DNS, kube-proxy, the add-ons and the controllers, as the control planes report it. No decision depends
//! on it, so a component that is down never blocks the operation that would repair it.

use super::missing;
use super::pace::recent_views;
use crate::agents::AgentStates;
use quorate_planner::model::Time;
use quorate_proto::mask::Secrets;
use quorate_proto::v1::{
    Category, CheckLine, CheckName, Finding, Inventory, KubeNode, Manifest, MissingObject,
};
use quorate_state::ClusterRecord;
use quorate_state::disclosure::mask_finding;
use std::collections::BTreeMap;

pub fn lines(record: &ClusterRecord, agents: &AgentStates, now: Time) -> Vec<CheckLine> {
    let mut of_cluster: Vec<&Finding> = Vec::new();
    let mut of_nodes = Vec::new();
    for (agent, view) in recent_views(&record.spec, agents, now) {
        let own = view.own_components.iter();
        of_nodes.extend(own.map(|it| CheckLine::new(Category::Node, &agent.name, it.clone())));
        // The best view counts: a control plane that has just joined cannot reach DNS yet, and a recovery is seen by one of them first.
        for finding in &view.cluster_components {
            match of_cluster.iter_mut().find(|it| it.name == finding.name) {
                Some(known) if finding.severity() < known.severity() => *known = finding,
                Some(_) => {}
                None => of_cluster.push(finding),
            }
        }
    }
    // The cluster remembers add-ons that the file no longer lists.
    of_cluster.retain(|it| it.name != CheckName::Addons || !record.spec.manifests.is_empty());
    let secrets = Secrets::of_addons(&record.spec.manifests);
    let of_cluster = of_cluster.into_iter().cloned().map(|mut finding| {
        if finding.name == CheckName::Addons {
            mask_finding(&secrets, &mut finding);
        }
        CheckLine::new(Category::Cluster, &record.name, finding)
    });
    let mut lines = Vec::from_iter(of_cluster.chain(of_nodes));
    for (node, agent) in agents.iter().filter(|(_, agent)| agent.connected) {
        let view = agent.kube();
        if let Some(view) = view.filter(|view| !view.stale_pod_subnet.is_empty()) {
            lines.push(CheckLine::new(
                Category::Node,
                node,
                missing::stale_subnet(node, &view.stale_pod_subnet),
            ));
        }
    }
    missing::overlay(&record.spec, &deleted(record, agents, now), &mut lines);
    lines
}

/// The inventory of each control plane that has reported one recently, with the control plane's name.
pub fn inventories<'a>(
    record: &'a ClusterRecord,
    agents: &'a AgentStates,
    now: Time,
) -> impl Iterator<Item = (&'a str, &'a Inventory)> {
    let views = recent_views(&record.spec, agents, now);
    views.filter_map(|(agent, view)| Some((agent.name.as_str(), view.inventory.as_ref()?)))
}

fn deleted(record: &ClusterRecord, agents: &AgentStates, now: Time) -> Vec<MissingObject> {
    let all = inventories(record, agents, now).map(|(_, seen)| seen);
    missing::agreed(&Vec::from_iter(all.filter(|seen| seen.known)))
}

/// The pressure and the stuck pods of the nodes, from the first control plane that has read them.
pub fn node_findings<'a>(
    record: &'a ClusterRecord,
    agents: &'a AgentStates,
    now: Time,
) -> &'a [Finding] {
    let mut views = recent_views(&record.spec, agents, now);
    let first = views.find(|(_, view)| !view.node_findings.is_empty());
    first.map_or(&[], |(_, view)| &view.node_findings)
}

/// The newest list of Node objects that any control plane reported.
pub fn node_objects<'a>(
    record: &ClusterRecord,
    agents: &'a AgentStates,
    now: Time,
) -> Option<BTreeMap<&'a String, &'a KubeNode>> {
    let (_, newest) = recent_views(&record.spec, agents, now)
        .filter(|(_, kube)| kube.nodes_known)
        .max_by_key(|(agent, _)| agent.reported_ms)?;
    Some(newest.nodes.iter().map(|node| (&node.name, node)).collect())
}

/// The best view of each add-on of the cluster file.
pub fn addons(record: &ClusterRecord, agents: &AgentStates, now: Time) -> Vec<Finding> {
    let deleted = deleted(record, agents, now);
    let secrets = Secrets::of_addons(&record.spec.manifests);
    let addon = |manifest: &Manifest| {
        let reported = recent_views(&record.spec, agents, now).flat_map(|(_, it)| &it.addons);
        let best = reported
            .filter(|it| it.name == manifest.name)
            .min_by_key(|it| it.severity());
        let own = Vec::from_iter(deleted.iter().filter(|object| object.of == manifest.name));
        let mut finding = missing::finding(&own).or(best.cloned()).unwrap_or_default();
        finding.name.clone_from(&manifest.name);
        mask_finding(&secrets, &mut finding);
        finding
    };
    record.spec.manifests.iter().map(addon).collect()
}
