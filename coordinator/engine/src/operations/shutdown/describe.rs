//! The plan for stopping or starting a cluster.

use super::admit::{Proposal, evaluate};
use crate::execute::snapshots;
use crate::operations::admission::Admission;
use crate::operations::plan;
use crate::shared::Shared;
use quorate_planner::model::{DesiredNode, MemberList, Observed, ShutdownTarget, StepKind};
use quorate_planner::operations::shutdown;
use quorate_proto::v1::{PlanPowerResponse, PlanStage, PowerRequest, Problem};

pub fn plan(
    admission: &Admission<'_>,
    request: &PowerRequest,
) -> Result<PlanPowerResponse, Problem> {
    let proposal = evaluate(admission, request)?;
    let record = &proposal.entry.value;
    let stages = shutdown::order(&proposal.desired, proposal.wanted);
    Ok(PlanPowerResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        on: request.on,
        stages: stages
            .into_iter()
            .map(|group| stage(&group, &proposal))
            .filter(|stage| !stage.steps.is_empty())
            .collect(),
        warnings: warnings(admission.shared, &proposal, request),
        refusals: Vec::new(),
        nothing_to_do: proposal.nothing_to_do,
        forget: false,
    })
}

fn stage(group: &[&DesiredNode], proposal: &Proposal) -> PlanStage {
    let kind = match proposal.wanted {
        ShutdownTarget::Stopped => StepKind::StopNode,
        ShutdownTarget::Running => StepKind::StartNode,
        ShutdownTarget::Forgotten => StepKind::Reset,
    };
    let stopped = |node: &DesiredNode| {
        let down = shutdown::is_down(&proposal.facts, node);
        down == Observed::Known(proposal.wanted == ShutdownTarget::Stopped)
    };
    let steps = group.iter().filter(|node| !stopped(node)).map(|node| {
        let disconnected = !proposal.facts.node(&node.name).connected;
        let suffix = if disconnected {
            ", when it can be reached"
        } else {
            ""
        };
        let step = kind.properties();
        plan::step(
            &node.name.0,
            step.action,
            format!("{}{suffix}", step.description),
        )
    });
    PlanStage {
        steps: steps.collect(),
    }
}

fn warnings(shared: &Shared, proposal: &Proposal, request: &PowerRequest) -> Vec<String> {
    let record = &proposal.entry.value;
    if proposal.nothing_to_do || proposal.wanted == ShutdownTarget::Running {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    if record.active.shutdown().is_none() {
        warnings.push(match () {
            () if request.without_snapshot => {
                "no etcd snapshot is taken before the stop".to_owned()
            }
            () if snapshots::can_take_snapshot(shared, record) => {
                "an etcd snapshot is saved on the members' disks first".to_owned()
            }
            () => "no etcd member reports a quorum, so no snapshot can be taken before the stop"
                .to_owned(),
        });
    }
    if record.spec.storage.is_some() && record.active.shutdown().is_none() {
        warnings.push("the storage check runs first, and may refuse the stop".to_owned());
        warnings.push("storage that runs in pods stops at the same time as the workloads that use it: scale those down first".to_owned());
    }
    if record.spec.has_kubernetes() {
        warnings.push(
            "pods are not moved or deleted: their processes get 30 s to terminate".to_owned(),
        );
    }
    if matches!(proposal.facts.etcd.list, MemberList::Known(_)) {
        warnings.push(
            "the cluster is unavailable until it is started again; a reboot does not start it"
                .to_owned(),
        );
    }
    warnings
}
