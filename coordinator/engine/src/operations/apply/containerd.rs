//! Finds the nodes whose containerd changes its major version.

use crate::agents::AgentStates;
use quorate_proto::releases::{CONTAINERD_2_ONLY, Minor};
use quorate_spec::Spec;
use std::collections::BTreeSet;

/// A node that does not report its version is taken to have that of the earlier file.
pub fn major_changes(old: &Spec, new: &Spec, agents: &AgentStates) -> BTreeSet<String> {
    let running = |node: &String| {
        let host = agents.get(node).and_then(|agent| agent.host());
        let reported = host.and_then(|host| host.versions.get("containerd"));
        let reported = reported.and_then(|version| major(version));
        reported.or(wanted_major(old)).unwrap_or(1)
    };
    let Some(wanted) = wanted_major(new) else {
        return BTreeSet::new();
    };
    let nodes = old.nodes.iter().map(|node| &node.config);
    let nodes = nodes.filter(|node| new.has_kubelet(node) && running(&node.name) != wanted);
    nodes.map(|node| node.name.clone()).collect()
}

/// `None` if each node may keep its own.
fn wanted_major(spec: &Spec) -> Option<u32> {
    let needs_version_2 = Minor::parse(&spec.cluster.version) >= Some(CONTAINERD_2_ONLY);
    major(&spec.cluster.containerd_version).or(needs_version_2.then_some(2))
}

fn major(version: &str) -> Option<u32> {
    Minor::parse(version).map(|Minor(major, _)| major)
}
