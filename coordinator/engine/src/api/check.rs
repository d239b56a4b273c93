//! `quorate check`: asks every node to check itself, and adds what only the coordinator can see.

mod entrances;
pub mod live;
mod pod_network;
mod stored;
#[cfg(test)]
mod tests;

use super::endpoint;
use super::status::{self, conditions, conditions::passed};
use crate::execute::{query, snapshots};
use crate::observe::{components, versions};
use crate::operations::Operation;
use crate::shared::Shared;
use quorate_proto::check::warning;
use quorate_proto::kubeadm::node_endpoint;
use quorate_proto::v1::*;
use quorate_spec::{apt, defaults};
use quorate_state::{ClusterRecord, desired};
use quorate_system::clock;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Checks all named clusters concurrently.
pub async fn check(
    shared: &Arc<Shared>,
    request: &CheckRequest,
    is_viewer: bool,
) -> Result<CheckResponse, Problem> {
    let mut tasks = JoinSet::new();
    for (position, record) in shared
        .clusters_named(&request.cluster)?
        .into_iter()
        .enumerate()
    {
        let shared = Arc::clone(shared);
        let wants_pods = !request.without_pods;
        tasks.spawn(async move {
            (
                position,
                check_cluster(&shared, &record, wants_pods, is_viewer).await,
            )
        });
    }
    let mut answers = tasks.join_all().await;
    answers.sort_by_key(|answer| answer.0);
    let mut lines = Vec::new();
    for (_, answer) in answers {
        lines.extend(answer?);
    }
    Ok(CheckResponse { lines })
}

async fn check_cluster(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    wants_pods: bool,
    is_viewer: bool,
) -> Result<Vec<CheckLine>, Problem> {
    let line = |finding| components::line(Category::Cluster, &record.name, finding);
    // A cluster that is stopped or still starting is not expected to be healthy.
    if let Some(problem) = record
        .active
        .shutdown()
        .and_then(|shutdown| shutdown.conflict(record))
    {
        return Ok(vec![line(warning(CheckName::Stopped, problem))]);
    }
    refresh_inventories(shared, record).await;
    let checked = live::check(shared, record, wants_pods && !is_viewer).await;
    let (status, mut lines) = status::assess(shared, record, &desired::desired_state(record))?;
    lines.extend(advice(shared, record, status)?.into_iter().map(line));
    if wants_pods && is_viewer {
        lines.extend(pod_network::not_for_viewers(record));
    }
    let mut lines = conditions::combine(record, lines, &checked);
    pod_network::sum_up(&record.name, &mut lines);
    Ok(lines)
}

/// Has each control plane look for deleted objects now, and waits for the report that brings its answer to every view.
async fn refresh_inventories(shared: &Arc<Shared>, record: &ClusterRecord) {
    const SECONDS: u32 = 10;
    const POLL: std::time::Duration = std::time::Duration::from_millis(50);
    const MAX_POLLS: usize = 60;
    let agents = shared.agents_of(record);
    let mut tasks = JoinSet::new();
    for (node, _) in components::inventories(record, &agents, shared.now()) {
        let shared = Arc::clone(shared);
        let record = record.clone();
        let node = node.to_owned();
        tasks.spawn(async move {
            let action = order::Action::ListMissing(ListMissing::default());
            let answer = query::run(&shared, &record, &node, SECONDS, action)
                .await
                .ok()?
                .inventory?;
            for _ in 0..MAX_POLLS {
                let report = shared.agents.get(&node)?.report?;
                if report.kube.as_ref()?.inventory.as_ref() == Some(&*answer) {
                    break;
                }
                tokio::time::sleep(POLL).await;
            }
            Some(())
        });
    }
    tasks.join_all().await;
}

/// Warnings about a cluster that works. Anything that can be false belongs in [`conditions`].
fn advice(
    shared: &Shared,
    record: &ClusterRecord,
    status: ClusterStatus,
) -> Result<Vec<Finding>, Problem> {
    let mut findings = Vec::new();
    if status.orphans.is_empty() {
        findings.push(passed(CheckName::Orphans));
    }
    for orphan in status.orphans {
        findings.push(warning(CheckName::Orphans, orphan));
    }
    if let Some(problem) = versions::support_ended(&record.spec, shared.now()) {
        const NAME: CheckName = CheckName::ReleaseSupport;
        let severity = match record.spec.ignores(NAME) {
            true => Severity::Ignored,
            false => Severity::Warning,
        };
        findings.push(Finding::new(NAME, severity, Some(problem)));
    }
    findings.extend(defaults::finding(&record.spec));
    let (severity, overdue) = snapshots::overdue(shared, record).unzip();
    let severity = severity.unwrap_or(Severity::Ok);
    findings.push(Finding::new(CheckName::Snapshots, severity, overdue));
    findings.extend(
        status
            .backups
            .map(|it| super::restore_points::finding(record, &it, shared.now_ms())),
    );
    let key = apt::key_expiry(record.spec.apt.as_ref(), clock::unix().unsigned_abs());
    findings.extend(
        key.map(|(severity, problem)| Finding::new(CheckName::AptKey, severity, Some(problem))),
    );
    findings.extend(endpoint_findings(shared, record)?);
    for notice in shared.store.notices() {
        let problem = Problem::new(Code::StoreNotice, notice).at("the coordinator's state");
        findings.push(warning(CheckName::Store, problem));
    }
    Ok(findings)
}

/// Counts the current endpoint references, and reports the other references and any certificate that lacks a SAN.
fn endpoint_findings(shared: &Shared, record: &ClusterRecord) -> Result<Vec<Finding>, Problem> {
    let response = endpoint::show(shared, &record.name)?;
    let repair = format!("quorate endpoint repair --cluster {}", record.name);
    let mut findings = Vec::new();
    let states = response.references.iter().filter_map(|it| it.state());
    let current = states.filter(|it| *it == ReferenceState::InLine).count();
    if current > 0 {
        let endpoint = desired::address(node_endpoint(&record.spec.cluster).as_ref());
        let what = format!("{current} endpoint references point to {endpoint}");
        let inventory = Some(Problem::new(Code::EndpointInLine, what));
        findings.push(Finding::new(CheckName::Endpoint, Severity::Ok, inventory));
    }
    let found = |it| reference_finding(it, &record.name, &repair);
    findings.extend(response.references.iter().filter_map(found));
    let known = response.members.iter().filter(|it| it.known);
    for member in known.filter(|it| !it.missing.is_empty()) {
        let missing = member.missing.join(", ");
        let what = format!("the serving certificate lacks these SANs: {missing}");
        let problem = Problem::new(Code::EndpointNameMissing, what)
            .at(member.node.clone())
            .because("it was changed by hand, or restored from an older copy")
            .next(repair.clone());
        findings
            .push(warning(CheckName::Endpoint, problem).with_repair(RepairKind::RepairEndpoint));
    }
    if findings.is_empty() {
        findings.push(passed(CheckName::Endpoint));
    }
    Ok(findings)
}

/// The finding for a reference that is not current. An unmanaged one may belong to another cluster, so it is listed without a warning.
fn reference_finding(
    reference: &EndpointRefStatus,
    cluster: &str,
    repair: &str,
) -> Option<Finding> {
    let describe = || format!("{} points to {:?}", reference.location, reference.value);
    let (severity, problem) = match reference.state() {
        Some(ReferenceState::Stray) => (
            Severity::Warning,
            Problem::new(Code::EndpointStray, describe())
                .because("it was changed by hand, or restored from an older copy")
                .next(repair),
        ),
        Some(ReferenceState::Unknown) => (
            Severity::Warning,
            Problem::new(
                Code::EndpointUnknown,
                "the node's endpoint references are unknown",
            )
            .because("its agent is disconnected, or older than the coordinator")
            .next(&reference.next),
        ),
        Some(ReferenceState::Outside) if !reference.next.is_empty() => (
            Severity::Ok,
            Problem::new(Code::EndpointOutside, describe()).next(&reference.next),
        ),
        _ => return None,
    };
    let at = match reference.node.as_str() {
        "" => cluster,
        node => node,
    };
    let problem = problem.at(at);
    let finding = Finding::new(CheckName::Endpoint, severity, Some(problem));
    Some(match reference.state() == Some(ReferenceState::Stray) {
        true => finding.with_repair(RepairKind::RepairEndpoint),
        false => finding,
    })
}
