//! The plan of a maintenance.

use super::admit::{Proposal, evaluate};
use crate::execute::query;
use crate::operations::admission::Admission;
use crate::operations::{agent_upgrade, pinned, plan};
use crate::shared::Shared;
use quorate_planner::health;
use quorate_planner::model::{MaintainedNode, Maintenance, StepKind};
use quorate_planner::operations::maintenance::is_drained_for_reboot;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    Check, MaintenanceAction, MaintenanceRequest, PlanMaintenanceResponse, PlanStage, Problem,
    Severity,
};

/// The check reads two short lists for each node.
const CHECK_SECONDS: u32 = 20;

pub async fn plan(
    admission: &Admission<'_>,
    request: &MaintenanceRequest,
) -> Result<PlanMaintenanceResponse, Problem> {
    if request.action() == MaintenanceAction::UpgradeAgent {
        return Ok(agent_upgrade::plan(admission.shared, request));
    }
    let proposal = match evaluate(admission, request) {
        Ok(proposal) => proposal,
        Err(problem) => {
            return Ok(PlanMaintenanceResponse {
                refusals: vec![problem],
                ..PlanMaintenanceResponse::default()
            });
        }
    };
    let batches = &proposal.maintenance.batches;
    let stages = Vec::from_iter(batches.iter().flat_map(|it| stages(&proposal, it)));
    let blockers = drain_blockers(admission.shared, &proposal, &stages).await;
    let down = pinned::warnings(
        admission.shared,
        &proposal.entry.value,
        &proposal.seen,
        &stages,
    );
    Ok(PlanMaintenanceResponse {
        cluster: proposal.entry.value.name.clone(),
        revision: proposal.entry.value.revision,
        nodes: batches
            .iter()
            .flatten()
            .map(|it| it.name.0.clone())
            .collect(),
        stages,
        warnings: [proposal.warnings, blockers, down].concat(),
        refusals: proposal.refusals,
    })
}

/// Asks a control plane for the pods and budgets that would hold up the drains. They may be gone by then, so they refuse nothing.
async fn drain_blockers(shared: &Shared, proposal: &Proposal, stages: &[PlanStage]) -> Vec<String> {
    let steps = stages.iter().flat_map(|it| &it.steps);
    let drains = steps.filter(|it| it.action == StepKind::Drain.properties().action);
    let drains = Vec::from_iter(drains.map(|it| it.node.clone()));
    let record = &proposal.entry.value;
    let seen = &proposal.seen;
    let via = health::api_control_plane(&seen.facts, &seen.desired);
    let Some(via) = via.filter(|_| !drains.is_empty()) else {
        return Vec::new();
    };
    let check = Action::Check(Check {
        drains,
        ..Check::default()
    });
    let answer = query::ask(shared, record, &via.0, CHECK_SECONDS, check).await;
    let mut findings = match answer {
        Ok(result) => result.findings,
        Err(problem) => {
            return vec![format!(
                "cannot check the pods that will be evicted: {}",
                problem.what
            )];
        }
    };
    findings.retain(|it| it.severity() != Severity::Ok);
    let problems = findings.into_iter().filter_map(|it| it.problem);
    let warning = |it: Problem| match record.spec.rollout.force_drain {
        true => format!("{}; rollout.forceDrain deletes such pods", it.what),
        false => format!("{}; {}", it.what, it.next),
    };
    problems.map(warning).collect()
}

fn stages(proposal: &Proposal, batch: &[MaintainedNode]) -> Vec<PlanStage> {
    let action = proposal.maintenance.action;
    let desired = &proposal.seen.desired;
    let kinds: &[StepKind] = match action {
        Maintenance::Reboot => &[StepKind::Drain, StepKind::Reboot, StepKind::Uncordon],
        Maintenance::Patch => &[
            StepKind::DownloadPatches,
            StepKind::Drain,
            StepKind::InstallPatches,
            StepKind::Reboot,
            StepKind::Uncordon,
        ],
        Maintenance::Drain => &[StepKind::Drain],
        Maintenance::Uncordon => &[StepKind::Uncordon],
        Maintenance::UpgradeAgent => &[StepKind::UpgradeAgent],
    };
    let stage = |kind: &StepKind| {
        let always = !action.may_reboot() || ![StepKind::Drain, StepKind::Uncordon].contains(kind);
        let is_drained = |it: &MaintainedNode| {
            desired
                .node(&it.name)
                .is_some_and(|it| is_drained_for_reboot(desired, it))
        };
        let nodes = batch.iter().filter(|it| always || is_drained(it));
        let row = kind.properties();
        let detail = match action == Maintenance::Patch && *kind != StepKind::DownloadPatches {
            true => format!("{}, if needed", row.description),
            false => row.description.to_owned(),
        };
        PlanStage {
            steps: nodes
                .map(|it| plan::step(&it.name.0, row.action, detail.clone()))
                .collect(),
        }
    };
    kinds
        .iter()
        .map(stage)
        .filter(|it| !it.steps.is_empty())
        .collect()
}
