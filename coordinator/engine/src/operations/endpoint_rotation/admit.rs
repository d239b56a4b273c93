//! Validates the requests that change the endpoint or the certificate SANs, and starts or resumes their operations.

use super::{precheck, validate};
use crate::observe::join_tokens;
use crate::operations::admission::{self, Admission};
use crate::operations::refusals::{ensure_none, ensure_planned};
use quorate_pki::Name;
use quorate_planner::model::{ActiveOperation, EndpointRotation, EndpointRotationStage};
use quorate_proto::v1::*;
use quorate_spec::file::Mode;
use quorate_state::{ClusterRecord, OperationKind, desired};
use quorate_store::{Entry, Key, Transaction};
use std::collections::BTreeSet;

/// A longer soak is most likely a mistake in the unit.
const MAX_SOAK_SECONDS: u32 = 7 * 24 * 3600;

pub fn is_current_endpoint(
    record: &ClusterRecord,
    request: &RotateEndpointRequest,
) -> Result<bool, Problem> {
    let target = validate::target(record, request.to.as_ref())?;
    let current = desired::address(record.spec.cluster.endpoint.as_ref());
    Ok(record.active.endpoint_rotation().is_none() && current == target)
}

/// Returns the active rotation if it has the requested target, and otherwise a new one.
pub fn requested_rotation(
    admission: &Admission<'_>,
    request: &RotateEndpointRequest,
) -> Result<(Entry<ClusterRecord>, EndpointRotation), Problem> {
    let entry = admission.shared.cluster_entry(&request.cluster)?;
    let target = validate::target(&entry.value, request.to.as_ref())?;
    if let Some(active) = entry.value.active.endpoint_rotation()
        && active.target == target
        && active.previous.is_some()
    {
        let rotation = active.clone();
        return Ok((entry, rotation));
    }
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    if request.soak_seconds > MAX_SOAK_SECONDS {
        return Err(Problem::new(
            Code::InvalidSoak,
            format!("a soak of {} s is longer than a week", request.soak_seconds),
        )
        .next("use --soak 7d or less"));
    }
    let spec = &record.spec;
    let to_control_plane = spec.members().any(|it| it.config.address == target.host);
    let has_balancers = spec.mode == Mode::Managed;
    let external = request.external || !(to_control_plane || has_balancers);
    if !external && let Some(problem) = validate::port_taken(record, &target) {
        return Err(problem);
    }
    let rotation = EndpointRotation {
        target,
        previous: Some(desired::address(record.spec.cluster.endpoint.as_ref())),
        soak_ms: u64::from(request.soak_seconds) * 1_000,
        external,
        previous_external: record.endpoint.external,
        ..EndpointRotation::default()
    };
    Ok((entry, rotation))
}

pub async fn rotate(
    admission: &Admission<'_>,
    request: &RotateEndpointRequest,
) -> Result<ApplyResponse, Problem> {
    let record = admission.shared.cluster_entry(&request.cluster)?.value;
    if is_current_endpoint(&record, request)? {
        return Ok(admission::nothing_to_do());
    }
    let (entry, rotation) = requested_rotation(admission, request)?;
    if entry.value.active.endpoint_rotation().is_some()
        && let Some(operation) = &entry.value.operation
    {
        return Ok(admission::running(operation.clone()));
    }
    ensure_planned(&entry.value, request.expected_revision)?;
    ensure_none(precheck::refusals(admission.shared, &entry.value, &rotation).await?)?;
    start(admission, OperationKind::EndpointRotate, entry, rotation).await
}

pub async fn roll_back(
    admission: &Admission<'_>,
    RollBackEndpointRequest { cluster }: &RollBackEndpointRequest,
) -> Result<ApplyResponse, Problem> {
    let mut entry = admission.shared.cluster_entry(cluster)?;
    let Some(rotation) = entry.value.active.endpoint_rotation().cloned() else {
        return Err(Problem::new(
            Code::RefusedNoRotation,
            "there is no endpoint rotation to roll back",
        )
        .at(cluster)
        .next(format!(
            "to move the endpoint again: quorate endpoint rotate --cluster {cluster} HOST:PORT"
        )));
    };
    if rotation.rolling_back {
        if let Some(operation) = &entry.value.operation {
            return Ok(admission::running(operation.clone()));
        }
        // Resume the failed rollback. Reversing it again would move the endpoint forward.
        return start(admission, OperationKind::EndpointRollback, entry, rotation).await;
    }
    let rollback = rotation.rollback().ok_or_else(|| {
        Problem::new(
            Code::RefusedDropped,
            format!(
                "the old address is already being removed from the certificates (stage {})",
                rotation.stage.as_str()
            ),
        )
        .at(cluster)
        .next("wait until the rotation has finished, then run quorate endpoint rotate with the old address")
    })?;
    if (EndpointRotationStage::Switch..EndpointRotationStage::Drop).contains(&rollback.stage) {
        let record = &mut entry.value;
        let valid_tokens = join_tokens::valid_tokens(&admission.shared.agents_of(record));
        record.spec.cluster.endpoint = Some(desired::endpoint(&rollback.target));
        record.endpoint.external = rollback.external;
        // Join commands from before the switch are valid again. Later ones name the address that is now dropped.
        record.endpoint.join_tokens = &valid_tokens - &record.endpoint.join_tokens;
    }
    start(admission, OperationKind::EndpointRollback, entry, rollback).await
}

/// Skips the rest of the soak. With `--without-absent`, the rotation also stops waiting for unreachable nodes.
pub async fn drop_old_address(
    admission: &Admission<'_>,
    request: &DropEndpointRequest,
) -> Result<ApplyResponse, Problem> {
    let shared = admission.shared;
    let entry = shared.cluster_entry(&request.cluster)?;
    let rotation = entry.value.active.endpoint_rotation().cloned();
    let switched = rotation.filter(|it| it.stage >= EndpointRotationStage::Switch);
    let Some(mut rotation) = switched.filter(|it| it.previous.is_some()) else {
        let cluster = &request.cluster;
        let problem = Problem::new(Code::RefusedNoRotation, "there is no old address to drop")
            .at(cluster)
            .because("no rotation is in progress, or it has not switched to the new address yet");
        return Err(problem.next(format!("quorate endpoint show --cluster {cluster}")));
    };
    rotation.skip_soak = true;
    rotation.without_absent |= request.without_absent;
    let Some(operation) = entry.value.operation.clone() else {
        return start(admission, OperationKind::EndpointDrop, entry, rotation).await;
    };
    // The running operation picks up the change.
    let mut record = entry.value;
    let rotation = ActiveOperation::EndpointRotation(rotation);
    record.active.set(rotation);
    let transaction = Transaction::new()
        .replace(Key::cluster(&record.name), entry.revision, &record)
        .audit(admission.caller, "endpoint-drop", record.name.clone());
    shared.commit(transaction).await?;
    shared.wake(&record.name);
    Ok(admission::running(operation))
}

/// A rotation that keeps the endpoint and corrects outdated SANs and references. Unreachable nodes are updated when they return.
pub fn repair_rotation(record: &ClusterRecord) -> EndpointRotation {
    EndpointRotation {
        target: desired::address(record.spec.cluster.endpoint.as_ref()),
        drop: record.endpoint.dropped_sans.clone(),
        without_absent: true,
        skip_soak: true,
        external: record.endpoint.external,
        previous_external: record.endpoint.external,
        ..EndpointRotation::default()
    }
}

pub async fn repair(
    admission: &Admission<'_>,
    request: &RepairEndpointRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let rotation = repair_rotation(&entry.value);
    start(admission, OperationKind::EndpointRepair, entry, rotation).await
}

pub async fn set_names(
    admission: &Admission<'_>,
    request: &SetNamesRequest,
) -> Result<ApplyResponse, Problem> {
    let mut entry = admission.idle(&request.cluster)?;
    let normalize_all = |names: &[String]| -> Result<BTreeSet<String>, Problem> {
        names.iter().map(|name| normalized(name)).collect()
    };
    let add = normalize_all(&request.add)?;
    let drop = normalize_all(&request.drop)?;
    let endpoint = desired::address(entry.value.spec.cluster.endpoint.as_ref());
    if let Some(name) = drop.iter().find(|name| **name == endpoint.host) {
        return Err(Problem::new(
            Code::RefusedName,
            format!("{name} is the cluster's endpoint"),
        )
        .next("move the endpoint first: quorate endpoint rotate HOST:PORT"));
    }
    if let Some(problem) = validate::required_san(&entry.value, &drop) {
        return Err(problem);
    }
    let current = BTreeSet::from_iter(entry.value.spec.cluster.extra_names.clone());
    let updated = &(&current | &add) - &drop;
    if updated == current && drop.is_empty() {
        return Ok(admission::nothing_to_do());
    }
    entry.value.spec.cluster.extra_names = updated.into_iter().collect();
    let mut rotation = repair_rotation(&entry.value);
    rotation.drop.extend(drop);
    let kind = OperationKind::CertificatesSetNames;
    start(admission, kind, entry, rotation).await
}

fn normalized(name: &str) -> Result<String, Problem> {
    match Name::parse(name) {
        Ok(Name::Ip(ip)) => Ok(ip.to_string()),
        Ok(Name::Dns(host)) => Ok(host),
        Err(error) => Err(Problem::new(Code::InvalidName, error.to_string())
            .at(name)
            .next("use an IPv4 address, an IPv6 address or a DNS name")),
    }
}

async fn start(
    admission: &Admission<'_>,
    kind: OperationKind,
    mut entry: Entry<ClusterRecord>,
    rotation: EndpointRotation,
) -> Result<ApplyResponse, Problem> {
    let rotation = ActiveOperation::EndpointRotation(rotation);
    entry.value.active.set(rotation);
    admission.start(kind, entry.value, entry.revision).await
}
