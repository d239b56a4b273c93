//! The part of a plan that says which settings change, and what restarts where (pure).

use quorate_planner::model::DesiredUpdate;
use quorate_spec::{reach, settings};
use quorate_state::{ClusterRecord, updates};
use quorate_text::names::named;
use std::collections::{BTreeMap, BTreeSet};

pub fn lines(old: &ClusterRecord, record: &ClusterRecord, work: &DesiredUpdate) -> Vec<String> {
    let mut lines = settings::diff(&old.spec, &record.spec);
    if work.is_empty() {
        let none = "Nothing to do on the nodes: none of them has to be updated. apply only stores these settings.";
        // Traefik's settings take effect through its add-on.
        let is_only_stored = !lines.is_empty() && old.spec.manifests == record.spec.manifests;
        lines.extend(is_only_stored.then(|| none.to_owned()));
        return lines;
    }
    let mut nodes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    updates::each_lacking(record, |setting, node, _| {
        for component in reach::restarts(&record.spec, setting, node) {
            nodes.entry(component).or_default().insert(&node.name);
        }
    });
    let mut components: BTreeMap<Vec<&str>, Vec<&str>> = BTreeMap::new();
    for (component, nodes) in nodes {
        components
            .entry(Vec::from_iter(nodes))
            .or_default()
            .push(component);
    }
    let restarts = components.iter();
    lines.extend(
        restarts.map(|(nodes, it)| format!("restarts on {}: {}", named(nodes), it.join(", "))),
    );
    let lacking = updates::lacking_in_objects(record);
    let changes = |prefix: &str| {
        let concerns = |it: &String| it.starts_with(prefix) || it == reach::IMAGE_REPOSITORY;
        record.update.objects_version.is_some() || lacking.iter().any(concerns)
    };
    for (prefix, component) in [
        ("KubeProxy", "kube-proxy"),
        ("ClusterConfiguration.dns.image", "CoreDNS"),
    ] {
        lines.extend(changes(prefix).then(|| format!("restarts in the cluster: {component}")));
    }
    let drained = Vec::from_iter(work.to_drain.intersection(&work.nodes));
    lines.extend((!drained.is_empty()).then(|| format!("drains {}", named(&drained))));
    lines
}
