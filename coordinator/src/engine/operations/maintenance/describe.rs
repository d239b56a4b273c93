//! The plan of a maintenance.

use super::admit::{Proposal, evaluate};
use crate::engine::operations::admission::Admission;
use crate::engine::operations::plan;
use quorate_planner::model::{MaintainedNode, Maintenance, StepKind};
use quorate_planner::operations::maintenance::is_drained_for_reboot;
use quorate_proto::v1::{MaintenanceRequest, PlanMaintenanceResponse, PlanStage};

pub fn plan(admission: &Admission<'_>, request: &MaintenanceRequest) -> PlanMaintenanceResponse {
    let proposal = match evaluate(admission, request) {
        Ok(proposal) => proposal,
        Err(problem) => {
            return PlanMaintenanceResponse {
                refusals: vec![problem],
                ..PlanMaintenanceResponse::default()
            };
        }
    };
    let batches = &proposal.maintenance.batches;
    PlanMaintenanceResponse {
        cluster: proposal.entry.value.name.clone(),
        revision: proposal.entry.value.revision,
        nodes: batches
            .iter()
            .flatten()
            .map(|it| it.name.0.clone())
            .collect(),
        stages: batches
            .iter()
            .flat_map(|it| stages(&proposal, it))
            .collect(),
        warnings: proposal.warnings,
        refusals: proposal.refusals,
    }
}

fn stages(proposal: &Proposal, batch: &[MaintainedNode]) -> Vec<PlanStage> {
    let (action, desired) = (proposal.maintenance.action, &proposal.seen.desired);
    let kinds: &[StepKind] = match action {
        Maintenance::Reboot => &[StepKind::Drain, StepKind::Reboot, StepKind::Uncordon],
        Maintenance::Drain => &[StepKind::Drain],
        Maintenance::Uncordon => &[StepKind::Uncordon],
        Maintenance::UpgradeAgent => &[StepKind::UpgradeAgent],
    };
    let stage = |kind: &StepKind| {
        let always = action != Maintenance::Reboot || *kind == StepKind::Reboot;
        let is_drained = |it: &MaintainedNode| {
            desired
                .node(&it.name)
                .is_some_and(|it| is_drained_for_reboot(desired, it))
        };
        let nodes = batch.iter().filter(|it| always || is_drained(it));
        let row = kind.properties();
        let detail = |node: &MaintainedNode| match node.agent_package.as_str() {
            "" => row.description.to_owned(),
            version => format!("{} to {version}", row.description),
        };
        PlanStage {
            steps: nodes
                .map(|it| plan::step(&it.name.0, row.action, detail(it)))
                .collect(),
        }
    };
    kinds
        .iter()
        .map(stage)
        .filter(|it| !it.steps.is_empty())
        .collect()
}
