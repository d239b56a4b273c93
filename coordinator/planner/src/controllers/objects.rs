//! Steps that change objects in the Kubernetes API: kubeadm's ConfigMaps, add-ons, certificate requests, and the nodes' labels and taints.

use super::images;
use crate::health::{api_member, joined, serves};
use crate::model::{Distribution, Facts, Intent, Marks, NodeIntent, NodeName, SideStep, Skill};

pub fn steps(facts: &Facts, intent: &Intent) -> Vec<SideStep> {
    let mut steps = Vec::new();
    if intent.distribution == Distribution::Etcd {
        return steps;
    }
    let Some(via) = api_member(facts, intent) else {
        return steps;
    };
    // Its mark may be on a member whose report is on its way: a step that is done would be done again.
    if intent.members().any(|node| {
        let known = facts.node(&node.name);
        known.connected && known.marks.known().is_none()
    }) {
        return steps;
    }
    let asked = facts
        .objects
        .known()
        .is_some_and(|it| !it.serving_requests.is_empty());
    if asked {
        steps.push(SideStep::ApproveServing { via: via.clone() });
    }
    if uploads_config(facts, intent, &via) {
        steps.push(SideStep::UploadConfig { via: via.clone() });
    } else if let Some(wanted) = &intent.manifests
        && !marked(facts, |marks| &marks.manifests == wanted)
        && !images::are_pending(facts, intent)
    {
        steps.push(SideStep::ApplyManifests { via: via.clone() });
    }
    // Control planes have these marks, of all nodes; to ask every node about every other would take its time.
    let tell = facts.nodes.iter().filter_map(|(name, node)| {
        let marks = node.marks.known()?;
        (!marks.configured.is_empty()).then_some((name, marks))
    });
    let tell: Vec<(&NodeName, &Marks)> = tell.collect();
    for node in &intent.nodes {
        let leaves = intent.is_leaving(&node.name);
        if leaves || !joined(facts, node) || !node.runs_workloads() {
            continue;
        }
        steps.extend(configures(facts, intent, node, &tell, &via));
    }
    steps
}

/// Also through every member that remembers something older: that would pass for done, should it be wanted again.
fn configures(
    facts: &Facts,
    intent: &Intent,
    node: &NodeIntent,
    tell: &[(&NodeName, &Marks)],
    via: &NodeName,
) -> Option<SideStep> {
    let wanted = node.wants.configure.as_ref();
    let said = || {
        let said = tell
            .iter()
            .map(|(on, marks)| (*on, marks.configured.get(&node.name)));
        said.filter_map(|(on, digest)| Some((on, digest.filter(|it| !it.0.is_empty())?)))
    };
    let can = |on: &NodeName| {
        let member = intent.node(on);
        member.is_some_and(|it| serves(facts, intent, it) == Some(true))
    };
    let outdated = said().find(|(on, digest)| Some(*digest) != wanted && can(on));
    let done = wanted.is_none() || said().any(|(_, digest)| Some(digest) == wanted);
    let via = match outdated {
        Some((on, _)) => on,
        None if done => return None,
        None => via,
    };
    Some(SideStep::ConfigureNode {
        node: node.name.clone(),
        via: via.clone(),
    })
}

fn marked(facts: &Facts, holds: impl Fn(&Marks) -> bool) -> bool {
    facts
        .nodes
        .values()
        .any(|node| node.marks.known().is_some_and(&holds))
}

/// Whether kubeadm's ConfigMaps are updated now: only ahead of a join or an add-on, which may depend on them.
pub fn uploads_config(facts: &Facts, intent: &Intent, via: &NodeName) -> bool {
    let joins = |node: &NodeIntent| {
        let marks = facts.node(&node.name).marks.known();
        marks.is_some_and(|it| !it.finished && !it.worker)
            && node.runs_workloads()
            && !intent.is_leaving(&node.name)
    };
    facts.config_changed
        && facts.too_old(via, Skill::UploadConfig).is_none()
        && (intent.manifests.is_some() || intent.nodes.iter().any(joins))
}
