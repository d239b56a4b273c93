//! The plan of a repair.

use super::deleted::Deleted;
use super::select::{self, Cures};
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
    let (cures, uncured) = select::select(
        &deleted.overlay(&record.spec, lines, &request.checks),
        request,
        &seen.desired,
    )?;
    deleted.limit_to(&cures);
    let interrupts = |(cure, _): &(RepairKind, String)| cure.interrupts_etcd();
    let is_felt =
        seen.facts.voters() < 3 && !seen.facts.is_etcd_full() && cures.keys().any(interrupts);
    let rebuilt = cures.keys().filter(|it| it.0 == RepairKind::RebuildMember);
    Ok(PlanRepairResponse {
        stages: stages(&cures, &deleted, &seen, &record.name),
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
        cures: select::planned(cures),
        uncured,
    })
}

fn stages(cures: &Cures, deleted: &Deleted, seen: &Observation, cluster: &str) -> Vec<PlanStage> {
    let step = |cure: RepairKind, node: &str, checks: &[String]| {
        let node = if node.is_empty() { cluster } else { node };
        plan::step(
            node,
            cure.into(),
            format!("{} ({})", cure.properties().description, checks.join(", ")),
        )
    };
    let on_nodes = select::repair(cures, &seen.facts, &seen.desired)
        .parts
        .into_iter()
        .map(|part| {
            let cure = part.cure.kind();
            (
                cure,
                part.nodes
                    .iter()
                    .map(|(node, checks)| step(cure, &node.0, checks))
                    .collect(),
            )
        });
    let operations = cures.iter().filter(|((cure, _), _)| cure.is_operation());
    let operations =
        operations.map(|((cure, node), checks)| (*cure, vec![step(*cure, node, checks)]));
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
