//! Steps that change objects in the Kubernetes API: kubeadm's ConfigMaps, add-ons, certificate requests, and the nodes' labels and taints.

use super::{images, volumes};
use crate::health::{api_control_plane, joined, serves};
use crate::model::{
    DesiredNode, DesiredState, Facts, Inputs, Markers, NodeName, Step, StepKind,
    UNREACHABLE_AFTER_MS,
};

pub fn steps(cx: Inputs<'_>) -> Vec<Step> {
    let Inputs { facts, desired, .. } = cx;
    let mut steps = Vec::new();
    if !desired.has_kubernetes() {
        return steps;
    }
    let Some(via) = api_control_plane(facts, desired) else {
        return steps;
    };
    // Wait for every connected control plane's markers. Otherwise a completed step could be repeated.
    let servers = desired.control_planes().map(|node| facts.node(&node.name));
    let unreported = Vec::from_iter(servers.filter(|known| known.is_unreported()));
    // An agent of another version may not report for long. An approval has no marker, so it need not wait for that.
    let objects = facts.objects.known();
    if unreported.iter().all(|known| known.is_other_version)
        && objects.is_some_and(|it| !it.serving_requests.is_empty())
    {
        steps.push(Step::ApproveServing { via: via.clone() });
    }
    if !unreported.is_empty() {
        return steps;
    }
    // Only an apply introduces quorate's placement to a cluster.
    if let Some(dns) = facts.dns.known().filter(|it| !it.spread)
        && (dns.managed || !desired.as_adopted)
    {
        let via = via.clone();
        steps.push(match dns.managed && !facts.verify_balancer {
            true => Step::SpreadDns { via },
            false => Step::PlaceDns { via },
        });
    }
    if uploads_config(facts, desired) {
        steps.push(Step::UploadConfig { via: via.clone() });
    } else if lacks_addons(facts, desired)
        && !images::are_pending(facts, desired)
        && !volumes::precede_addons(cx)
        && !is_applying_manifests(cx)
    {
        steps.push(Step::ApplyManifests { via: via.clone() });
    }
    // Only control planes hold these markers. Collect them once, to avoid a pass over all nodes for each node.
    let markers = facts.nodes.iter().filter_map(|(name, node)| {
        let markers = node.markers.known()?;
        (!markers.configured.is_empty()).then_some((name, markers))
    });
    let markers: Vec<(&NodeName, &Markers)> = markers.collect();
    for node in &desired.nodes {
        let leaves = desired.is_being_removed(&node.name);
        if leaves || !joined(facts, node) || !node.runs_workloads() {
            continue;
        }
        steps.extend(configure_node(facts, desired, node, &markers, &via));
    }
    steps
}

/// Whether no control plane has applied the desired add-ons.
pub fn lacks_addons(facts: &Facts, desired: &DesiredState) -> bool {
    desired.manifests.as_ref().is_some_and(|wanted| {
        let mut nodes = facts.nodes.values();
        !nodes.any(|node| node.is_marked(|markers| &markers.manifests == wanted))
    })
}

/// A busy API server may be unready for a moment, and Helm fails when a second control plane begins the same release.
fn is_applying_manifests(cx: Inputs<'_>) -> bool {
    cx.facts.running.iter().any(|run| {
        run.kind == StepKind::ApplyManifests
            && !cx
                .facts
                .node(&run.on)
                .is_silent(UNREACHABLE_AFTER_MS, cx.now)
    })
}

/// The step also runs on every control plane with an outdated marker, which would otherwise count as done if that value were desired
/// again.
fn configure_node(
    facts: &Facts,
    desired: &DesiredState,
    node: &DesiredNode,
    markers: &[(&NodeName, &Markers)],
    via: &NodeName,
) -> Option<Step> {
    let wanted = node.markers.configure.as_ref();
    let recorded = || {
        let recorded = markers
            .iter()
            .map(|(on, markers)| (*on, markers.configured.get(&node.name)));
        recorded.filter_map(|(on, digest)| Some((on, digest.filter(|it| !it.0.is_empty())?)))
    };
    let serving = |on: &NodeName| {
        let member = desired.node(on);
        member.is_some_and(|it| serves(facts, desired, it) == Some(true))
    };
    let outdated = recorded().find(|(on, digest)| Some(*digest) != wanted && serving(on));
    let done = wanted.is_none() || recorded().any(|(_, digest)| Some(digest) == wanted);
    let via = match outdated {
        Some((on, _)) => on,
        None if done => return None,
        None => via,
    };
    Some(Step::ConfigureNode {
        node: node.name.clone(),
        via: via.clone(),
    })
}

/// Whether kubeadm's ConfigMaps are updated now: only ahead of a join or an add-on, which may depend on them.
pub fn uploads_config(facts: &Facts, desired: &DesiredState) -> bool {
    let joins = |node: &DesiredNode| {
        facts
            .node(&node.name)
            .is_marked(|it| !it.finished && !it.worker)
            && node.runs_workloads()
            && !desired.is_being_removed(&node.name)
    };
    facts.config_changed && (desired.manifests.is_some() || desired.nodes.iter().any(joins))
}
