//! What a changed cluster file means for a cluster that was adopted (pure).

use crate::agents::AgentStates;
use quorate_planner::model::{DesiredUpdate, NodeName};
use quorate_proto::v1::{Problem, UnreadSetting};
use quorate_spec::Spec;
use quorate_state::{ClusterRecord, updates};
use quorate_text::names::named;
use std::collections::BTreeMap;

const EARLIER_FILES: &str = "/var/lib/quorate-agent/earlier-files";

/// Notes the change in `record`. Returns the refusals: the first change must not drop what the adoption could not read.
pub fn change(
    old: &ClusterRecord,
    record: &mut ClusterRecord,
    warnings: &mut Vec<String>,
) -> Vec<Problem> {
    let (spec, Some(adoption)) = (&record.spec, &mut record.adoption) else {
        return Vec::new();
    };
    let edited = adoption.edited.iter().map(String::as_str);
    let edited = Vec::from_iter(edited.filter(|it| spec.node(it).is_some()));
    if !edited.is_empty()
        && spec
            .members()
            .any(|it| old.spec.node(&it.config.name).is_none())
    {
        warnings.push(format!(
            "new control planes do not get the edits of the static pods on {}; `quorate check` lists them, and kubernetes.config gives them to all",
            named(&edited)
        ));
    }
    let refusals = adoption.lacking(spec, &record.name);
    if !std::mem::replace(&mut adoption.changed, true)
        && adoption.unread.contains(&UnreadSetting::Containerd)
    {
        warnings.push("an update removes the nodes' earlier registries and containerd drop-ins, unless this file has them".to_owned());
    }
    refusals
}

/// One line for each file of an earlier coordinator that the update removes.
pub fn removed_files(
    old: &ClusterRecord,
    record: &ClusterRecord,
    work: &DesiredUpdate,
    agents: &AgentStates,
) -> Vec<String> {
    if old.adoption.is_none() {
        return Vec::new();
    }
    let mut removed = BTreeMap::<&str, Vec<&str>>::new();
    for node in record.spec.nodes.iter().map(|it| &it.config) {
        let updated = if node.member {
            &work.servers
        } else {
            &work.nodes
        };
        let is_updated = updated.contains(&NodeName(node.name.clone()));
        let Some(agent) = agents.get(&node.name).filter(|_| is_updated) else {
            continue;
        };
        let is_listed =
            |spec: &Spec, path: &str| updates::files(spec, node).any(|it| it.path == path);
        for path in agent.report.iter().flat_map(|it| &it.written_files) {
            if !is_listed(&old.spec, path) && !is_listed(&record.spec, path) {
                removed.entry(path).or_default().push(&node.name);
            }
        }
    }
    Vec::from_iter(removed.iter().map(|(path, nodes)| {
        format!(
            "file {path}: removed from {}; a copy stays in {EARLIER_FILES}",
            named(nodes)
        )
    }))
}
