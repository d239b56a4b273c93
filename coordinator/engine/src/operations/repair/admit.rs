//! Starts the first operation of a repair. Four repairs are operations that also exist by themselves.

pub use super::select::{Repairs, suits};

use super::deleted::Deleted;
use super::select;
use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::{endpoint_rotation, maintenance, removal, renewal};
use quorate_planner::model::{ActiveOperation, DesiredState, Facts, PutBack, Repair};
use quorate_proto::v1::{
    ApplyResponse, CheckLine, Problem, RenewClusterCertificatesRequest, RepairEndpointRequest,
    RepairKind, RepairRequest, RepairResponse,
};
use quorate_state::{COORDINATOR, ClusterRecord, OperationKind};
use quorate_store::{Revision, Transaction};
use quorate_system::instruments::INSTRUMENTS;

/// `lines` are the cluster's checks.
pub async fn begin(
    admission: &Admission<'_>,
    request: &RepairRequest,
    lines: &[CheckLine],
) -> Result<RepairResponse, Problem> {
    let record = admission.idle(&request.cluster)?.value;
    let mut deleted = Deleted::find(admission.shared, &record, &record.spec).await?;
    let lines = &deleted.overlay(&record.spec, lines, &request.checks);
    let entry = admission.idle(&request.cluster)?;
    let seen = Observation::of(admission.shared, &entry.value)?;
    let (mut first, _) = select::select(lines, request, &seen.desired)?;
    let Some((repair, node)) = first.keys().next().cloned() else {
        return Ok(RepairResponse::default());
    };
    let belongs = |(other, on): &&(RepairKind, String)| match repair.is_operation() {
        false => !other.is_operation(),
        true => *other == repair && (repair != RepairKind::RebuildMember || *on == node),
    };
    let later = first.keys().find(|it| !belongs(it)).cloned();
    let remaining = later.map(|it| first.split_off(&it)).unwrap_or_default();

    let started = if !repair.is_operation() {
        deleted.limit_to(&first);
        start(
            admission,
            entry.value,
            entry.revision,
            &first,
            (&seen.facts, &seen.desired),
            deleted.put_back(),
        )
        .await?
    } else {
        let started = start_operation(admission, &request.cluster, repair, &first).await?;
        count(admission, &first);
        started
    };
    Ok(RepairResponse {
        operation: started.operation,
        remaining: select::planned(remaining),
    })
}

/// Starts repairs that each take one order, and audits them in the same transaction.
pub async fn start(
    admission: &Admission<'_>,
    record: ClusterRecord,
    expected: Revision,
    repairs: &Repairs,
    (facts, desired): (&Facts, &DesiredState),
    put_back: Option<PutBack>,
) -> Result<ApplyResponse, Problem> {
    let audit = repairs
        .keys()
        .fold(Transaction::new(), |all, (repair, node)| {
            let node = if node.is_empty() { &record.name } else { node };
            all.audit(
                admission.caller,
                "cure",
                format!("{}: {repair} on {node}", record.name),
            )
        });
    let record = record.with(ActiveOperation::Repair(Repair {
        put_back,
        ..select::repair(repairs, facts, desired)
    }));
    let started = admission
        .begin(OperationKind::Repair, record, Some(expected), audit)
        .await?;
    count(admission, repairs);
    Ok(started)
}

async fn start_operation(
    admission: &Admission<'_>,
    cluster: &str,
    repair: RepairKind,
    repairs: &Repairs,
) -> Result<ApplyResponse, Problem> {
    let nodes = Vec::from_iter(
        repairs
            .keys()
            .map(|it| it.1.clone())
            .filter(|it| !it.is_empty()),
    );
    let cluster = cluster.to_owned();
    match nodes.first() {
        Some(node) if repair == RepairKind::RebuildMember => {
            removal::admit::rebuild(admission, node).await
        }
        Some(_) if repair == RepairKind::Reboot => {
            maintenance::admit::begin(admission, &select::reboot(nodes)).await
        }
        _ if repair == RepairKind::RenewCertificates => {
            let request = RenewClusterCertificatesRequest { cluster, nodes };
            renewal::admit::begin(admission, &request).await
        }
        _ => endpoint_rotation::admit::repair(admission, &RepairEndpointRequest { cluster }).await,
    }
}

fn count(admission: &Admission<'_>, repairs: &Repairs) {
    for (repair, _) in repairs.keys() {
        INSTRUMENTS.repair_started(repair.into(), admission.caller == COORDINATOR);
    }
}
