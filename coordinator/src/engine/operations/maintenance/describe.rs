//! The plan of a reboot, a drain or an uncordon.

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
    };
    let stage = |kind: &StepKind| {
        let always = action != Maintenance::Reboot || *kind == StepKind::Reboot;
        let nodes = batch.iter().filter_map(|it| desired.node(&it.name));
        let nodes = nodes.filter(|node| always || is_drained_for_reboot(desired, node));
        let row = kind.properties();
        PlanStage {
            steps: nodes
                .map(|it| plan::step(&it.name.0, row.action, row.description.to_owned()))
                .collect(),
        }
    };
    kinds
        .iter()
        .map(stage)
        .filter(|it| !it.steps.is_empty())
        .collect()
}
