//! What a changed cluster file means for a cluster that was adopted (pure).

use crate::agents::AgentStates;
use quorate_planner::model::{Capability, DesiredUpdate, NodeName};
use quorate_proto::v1::{Code, Problem, UnreadSetting};
use quorate_spec::Spec;
use quorate_state::adoption::{UNREAD_CHECK, gives_up_unread};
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

/// Adds a line to `changes` for each file of an earlier coordinator that the update removes. Returns the refusals.
pub fn removed_files(
    old: &ClusterRecord,
    record: &ClusterRecord,
    work: &DesiredUpdate,
    agents: &AgentStates,
    changes: &mut Vec<String>,
) -> Option<Problem> {
    let adoption = old.adoption.as_ref()?;
    let mut removed = BTreeMap::<&str, Vec<&str>>::new();
    let mut too_old = Vec::new();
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
        too_old
            .extend((agent.connected && !agent.can(Capability::KeepFiles)).then_some(&*node.name));
        let is_listed =
            |spec: &Spec, path: &str| updates::files(spec, node).any(|it| it.path == path);
        for path in agent.report.iter().flat_map(|it| &it.written_files) {
            if !is_listed(&old.spec, path) && !is_listed(&record.spec, path) {
                removed.entry(path).or_default().push(&node.name);
            }
        }
    }
    changes.extend(removed.iter().map(|(path, nodes)| {
        format!(
            "file {path}: removed from {}; a copy stays in {EARLIER_FILES}",
            named(nodes)
        )
    }));
    let is_unknown = !adoption.changed
        && adoption.unread.contains(&UnreadSetting::Files)
        && !gives_up_unread(&record.spec);
    (is_unknown && !too_old.is_empty()).then(|| {
        let what = format!("the agents on {} would delete the earlier `files` that this file lacks", named(&too_old));
        Problem::new(Code::RefusedAgentTooOld, what)
            .at("cluster file, files")
            .because("they are too old to name those files or to keep copies")
            .next(format!("quorate node upgrade-agent; or, if the list is complete, add {UNREAD_CHECK} to ignorePreflightErrors"))
    })
}
