//! Validates the requests that change the endpoint or the certificate SANs, and starts or resumes their operations.

use super::{precheck, validate};
use crate::engine::observe::join_tokens;
use crate::engine::operations::admission::{self, Admission};
use crate::engine::operations::refusals::ensure_none;
use crate::engine::state::{ClusterRecord, OperationKind, desired};
use crate::store::{Entry, Key, Transaction};
use quorate_pki::Name;
use quorate_planner::model::{ActiveOperation, Rotation, Stage};
use quorate_proto::v1::*;
use std::collections::BTreeSet;

/// The longest soak: beyond it somebody has mixed up units.
const MAX_SOAK_SECONDS: u32 = 7 * 24 * 3600;

pub fn is_current_endpoint(
    record: &ClusterRecord,
    request: &RotateEndpointRequest,
) -> Result<bool, Problem> {
    let target = validate::target(record, request.to.as_ref())?;
    let present = desired::address(record.spec.cluster.endpoint.as_ref());
    Ok(record.active.rotation().is_none() && present == target)
}

/// The rotation that is asked for: a new one, or the one under way if it has the same target.
pub fn wanted_rotation(
    admission: &Admission<'_>,
    request: &RotateEndpointRequest,
) -> Result<(Entry<ClusterRecord>, Rotation), Problem> {
    let entry = admission.shared.cluster_entry(&request.cluster)?;
    let target = validate::target(&entry.value, request.to.as_ref())?;
    if let Some(under_way) = entry.value.active.rotation()
        && under_way.target == target
        && under_way.other.is_some()
    {
        let rotation = under_way.clone();
        return Ok((entry, rotation));
    }
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    if request.soak_seconds > MAX_SOAK_SECONDS {
        return Err(Problem::new(
            "invalid-soak",
            format!("a soak of {} s is more than a week", request.soak_seconds),
        )
        .next("give --soak 7d or less"));
    }
    let members = || record.spec.members();
    let to_member = members().any(|node| node.config.address == target.host);
    let balancers = record
        .spec
        .nodes
        .iter()
        .any(|node| node.config.load_balancer);
    let external = request.external || !(to_member || balancers);
    if !external && let Some(problem) = validate::port_taken(record, &target) {
        return Err(problem);
    }
    let rotation = Rotation {
        target,
        other: Some(desired::address(record.spec.cluster.endpoint.as_ref())),
        stage: Stage::Accept,
        drop: BTreeSet::new(),
        soak_ms: u64::from(request.soak_seconds) * 1_000,
        without_absent: false,
        hurry: false,
        rolling_back: false,
        external,
        other_external: record.external,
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
    let (entry, rotation) = wanted_rotation(admission, request)?;
    if entry.value.active.rotation().is_some()
        && let Some(operation) = &entry.value.operation
    {
        return Ok(admission::running(operation.clone()));
    }
    check_revision(&entry.value, request.expected_revision)?;
    ensure_none(precheck::refusals(admission.shared, &entry.value, &rotation).await?)?;
    begin(admission, OperationKind::EndpointRotate, entry, |record| {
        record.active.set(ActiveOperation::Rotation(rotation));
    })
    .await
}

/// What the operator said yes to is what begins.
fn check_revision(record: &ClusterRecord, expected: u64) -> Result<(), Problem> {
    if expected == 0 || expected == record.revision {
        return Ok(());
    }
    Err(Problem::new(
        "refused-conflict",
        format!(
            "the cluster is at revision {}, the plan was made at {expected}",
            record.revision
        ),
    )
    .at(&record.name)
    .because("somebody else changed the cluster meanwhile")
    .next("the same command again: it shows the plan as it is now"))
}

pub async fn roll_back(admission: &Admission<'_>, cluster: &str) -> Result<ApplyResponse, Problem> {
    let entry = admission.shared.cluster_entry(cluster)?;
    let Some(rotation) = entry.value.active.rotation() else {
        return Err(Problem::new(
            "refused-no-rotation",
            "no rotation is under way that could be rolled back",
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
        // It had failed, and goes on: back still means back.
        return begin(admission, OperationKind::EndpointRollback, entry, |_| {}).await;
    }
    let back = rotation.reversed().ok_or_else(|| {
        Problem::new(
            "refused-dropped",
            format!(
                "certificates are losing the old name already: {}",
                rotation.stage.word()
            ),
        )
        .at(cluster)
        .next("let it end, then rotate to the old address as to a new one")
    })?;
    let alive = join_tokens::alive(&admission.shared.agents_of(&entry.value));
    begin(
        admission,
        OperationKind::EndpointRollback,
        entry,
        |record| {
            if back.stage >= Stage::Switch && back.stage < Stage::Drop {
                record.spec.cluster.endpoint = Some(desired::endpoint(&back.target));
                record.external = back.external;
                // Those of before the switch are right again; those since then name the address that goes now.
                record.join_tokens = &alive - &record.join_tokens;
            }
            record.active.set(ActiveOperation::Rotation(back));
        },
    )
    .await
}

/// The operator's word: the rest of the soak is not waited for, nor nodes that are down if that is said too.
pub async fn drop_old(
    admission: &Admission<'_>,
    request: &DropEndpointRequest,
) -> Result<ApplyResponse, Problem> {
    let shared = admission.shared;
    let entry = shared.cluster_entry(&request.cluster)?;
    let ready = entry
        .value
        .active
        .rotation()
        .is_some_and(|rotation| rotation.other.is_some() && rotation.stage >= Stage::Switch);
    if !ready {
        return Err(Problem::new(
            "refused-no-rotation",
            "there is no address that could be dropped now",
        )
        .at(request.cluster.clone())
        .because("no rotation is under way, or not everything has moved to the new address yet")
        .next(format!(
            "quorate endpoint show --cluster {}",
            request.cluster
        )));
    }
    let word = |record: &mut ClusterRecord| {
        if let Some(mut rotation) = record.active.rotation().cloned() {
            rotation.hurry = true;
            rotation.without_absent |= request.without_absent;
            record.active.set(ActiveOperation::Rotation(rotation));
        }
    };
    let Some(operation) = entry.value.operation.clone() else {
        return begin(admission, OperationKind::EndpointDrop, entry, word).await;
    };
    // The rotation under way goes on with it.
    let mut record = entry.value;
    word(&mut record);
    let key = Key::cluster(&record.name);
    let transaction = Transaction::new()
        .unchanged(key.clone(), entry.revision)
        .put(key, &record)
        .audit(admission.caller, "endpoint-drop", record.name.clone());
    shared.commit(transaction).await?;
    shared.wake(&record.name);
    Ok(admission::running(operation))
}

/// Nothing moves; whoever holds something else is brought back in line. Nodes that are away are left for their return.
pub fn repair_state(record: &ClusterRecord) -> Rotation {
    Rotation {
        target: desired::address(record.spec.cluster.endpoint.as_ref()),
        other: None,
        stage: Stage::Accept,
        drop: record.gone.clone(),
        soak_ms: 0,
        without_absent: true,
        hurry: true,
        rolling_back: false,
        external: record.external,
        other_external: record.external,
    }
}

pub async fn repair(admission: &Admission<'_>, cluster: &str) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(cluster)?;
    begin(admission, OperationKind::EndpointRepair, entry, |record| {
        record
            .active
            .set(ActiveOperation::Rotation(repair_state(record)));
    })
    .await
}

pub async fn set_names(
    admission: &Admission<'_>,
    request: &SetNamesRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let normal = |names: &[String]| -> Result<BTreeSet<String>, Problem> {
        names.iter().map(|name| normalized(name)).collect()
    };
    let (add, drop) = (normal(&request.add)?, normal(&request.drop)?);
    let endpoint = desired::address(entry.value.spec.cluster.endpoint.as_ref());
    if let Some(name) = drop.iter().find(|name| **name == endpoint.host) {
        return Err(
            Problem::new("refused-name", format!("{name} is the cluster's endpoint"))
                .next("move the endpoint first: quorate endpoint rotate"),
        );
    }
    if let Some(problem) = validate::kept(&entry.value, &drop) {
        return Err(problem);
    }
    let present: BTreeSet<String> = entry
        .value
        .spec
        .cluster
        .extra_names
        .iter()
        .cloned()
        .collect();
    let wanted: BTreeSet<String> = present
        .union(&add)
        .filter(|it| !drop.contains(*it))
        .cloned()
        .collect();
    if wanted == present && drop.is_empty() {
        return Ok(admission::nothing_to_do());
    }
    begin(
        admission,
        OperationKind::CertificatesSetNames,
        entry,
        |record| {
            record.spec.cluster.extra_names = wanted.into_iter().collect();
            let rotation = repair_state(record);
            let drop = drop.union(&rotation.drop).cloned().collect();
            record
                .active
                .set(ActiveOperation::Rotation(Rotation { drop, ..rotation }));
        },
    )
    .await
}

fn normalized(name: &str) -> Result<String, Problem> {
    match Name::parse(name) {
        Ok(Name::Ip(ip)) => Ok(ip.to_string()),
        Ok(Name::Dns(host)) => Ok(host),
        Err(error) => Err(Problem::new("invalid-name", error.to_string())
            .at(name)
            .next("name IPv4 or IPv6 addresses or DNS names")),
    }
}

async fn begin(
    admission: &Admission<'_>,
    kind: OperationKind,
    entry: Entry<ClusterRecord>,
    change: impl FnOnce(&mut ClusterRecord),
) -> Result<ApplyResponse, Problem> {
    let mut record = entry.value;
    change(&mut record);

    let known = Some(entry.revision);
    admission
        .begin(kind, record, known, Transaction::new())
        .await
}
