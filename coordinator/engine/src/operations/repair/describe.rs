//! The plan of a repair.

use super::deleted::Deleted;
use super::select::{self, Repairs};
use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::{plan, removal};
use quorate_proto::v1::{
    CheckLine, PlanRepairResponse, PlanStage, Problem, RepairKind, RepairRequest,
};

/// `lines` are the cluster's checks.
pub async fn plan(
    admission: &Admission<'_>,
    request: &RepairRequest,
    lines: &[CheckLine],
) -> Result<PlanRepairResponse, Problem> {
    let record = admission.idle(&request.cluster)?.value;
    let seen = Observation::of(admission.shared, &record)?;
    let mut deleted = Deleted::find(admission.shared, &record, &record.spec).await?;
    let (repairs, unrepaired) = select::select(
        &deleted.overlay(&record.spec, lines, &request.checks),
        request,
        &seen.desired,
    )?;
    deleted.limit_to(&repairs);
    let interrupts = |(repair, _): &(RepairKind, String)| repair.interrupts_etcd();
    let is_felt =
        seen.facts.voters() < 3 && !seen.facts.is_etcd_full() && repairs.keys().any(interrupts);
    let rebuilt = repairs
        .keys()
        .filter(|it| it.0 == RepairKind::RebuildMember);
    Ok(PlanRepairResponse {
        stages: stages(&repairs, &deleted, &seen, &record.name),
        warnings: Vec::from_iter(
            is_felt
                .then(|| {
                    "with fewer than three etcd members, clients wait while one is interrupted"
                        .to_owned()
                })
                .into_iter()
                .chain(deleted.warning),
        ),
        refusals: rebuilt
            .flat_map(|it| removal::admit::rebuild_refusals(admission, &it.1))
            .collect(),
        cluster: record.name,
        revision: record.revision,
        repairs: select::planned(repairs),
        unrepaired,
    })
}

fn stages(
    repairs: &Repairs,
    deleted: &Deleted,
    seen: &Observation,
    cluster: &str,
) -> Vec<PlanStage> {
    let step = |repair: RepairKind, node: &str, checks: &[String]| {
        let node = if node.is_empty() { cluster } else { node };
        plan::step(
            node,
            repair.into(),
            format!(
                "{} ({})",
                repair.properties().description,
                checks.join(", ")
            ),
        )
    };
    let on_nodes = select::repair(repairs, &seen.facts, &seen.desired)
        .parts
        .into_iter()
        .map(|part| {
            let repair = part.repair.kind();
            (
                repair,
                part.nodes
                    .iter()
                    .map(|(node, checks)| step(repair, &node.0, checks))
                    .collect(),
            )
        });
    let operations = repairs
        .iter()
        .filter(|((repair, _), _)| repair.is_operation());
    let operations =
        operations.map(|((repair, node), checks)| (*repair, vec![step(*repair, node, checks)]));
    let mut all = Vec::from_iter(on_nodes.chain(operations));
    all.extend(
        deleted
            .stage()
            .map(|stage| (RepairKind::RestoreObjects, stage.steps)),
    );
    all.sort_by_key(|it| it.0);
    all.into_iter()
        .map(|(_, steps)| PlanStage { steps })
        .collect()
}
