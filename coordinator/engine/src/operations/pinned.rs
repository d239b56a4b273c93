//! The warnings of a plan about workloads that cannot leave a node, because their volume is there.

use crate::observe::{Observation, claims, volumes};
use crate::shared::Shared;
use quorate_planner::model::{NodeName, StepKind};
use quorate_proto::v1::{ClaimUser, PlanStage};
use quorate_state::ClusterRecord;
use quorate_text::names::named;
use std::collections::BTreeSet;

/// One warning for each node that the stages drain or reboot.
pub fn warnings(
    shared: &Shared,
    record: &ClusterRecord,
    seen: &Observation,
    stages: &[PlanStage],
) -> Vec<String> {
    let actions = [StepKind::Drain, StepKind::Reboot].map(|kind| kind.properties().action);
    let steps = stages.iter().flat_map(|stage| &stage.steps);
    let stopped = steps.filter(|step| actions.contains(&step.action.as_str()));
    let warning = |node: &String| {
        let down = workloads(shared, record, seen, &NodeName(node.clone()));
        (!down.is_empty()).then(|| {
            let down = named(&down);
            format!("{down} will be down until {node} is back in service, because a volume on its disk cannot move")
        })
    };
    let nodes = BTreeSet::from_iter(stopped.map(|step| &step.node));
    nodes.into_iter().filter_map(warning).collect()
}

/// The workloads whose only replica has a volume on the node.
pub fn workloads(
    shared: &Shared,
    record: &ClusterRecord,
    seen: &Observation,
    node: &NodeName,
) -> Vec<String> {
    let claims = seen.facts.volumes.claims().iter();
    let here = BTreeSet::from_iter(claims.filter(|it| it.is_on(node)).map(|it| &it.name));
    if here.is_empty() {
        return Vec::new();
    }
    let agents = shared.agents_of(record);
    let users = volumes::users(&record.spec, &agents, seen.now).unwrap_or_default();
    let is_stuck = |user: &&ClaimUser| user.only_replica && here.contains(&user.claim);
    claims::workloads(users.iter().filter(is_stuck))
}
