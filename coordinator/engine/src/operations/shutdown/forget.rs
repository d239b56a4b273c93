//! Plans and admits `quorate cluster forget`, which frees a cluster's name and machines. It is allowed at any time,
//! because it is the way out of a cluster that can be neither bootstrapped nor repaired.

use crate::observe::Observation;
use crate::operations::admission::Admission;
use crate::operations::plan;
use crate::operations::refusals::ensure_none;
use crate::shared::Shared;
use quorate_planner::model::{ActiveOperation, NodeName, Shutdown, ShutdownTarget, StepKind};
use quorate_proto::coordinators::CLUSTER;
use quorate_proto::kubeadm::security::kept_keys;
use quorate_proto::v1::*;
use quorate_proto::volumes::{self, DirectoryPath};
use quorate_state::disclosure::has_application;
use quorate_state::records::COORDINATOR;
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::{Entry, Key, Transaction};
use quorate_text::names::named;
use std::collections::BTreeSet;

struct Proposal {
    entry: Entry<ClusterRecord>,
    /// The nodes to reset.
    reset: Vec<String>,
    /// The nodes that need a reset but are unreachable.
    disconnected: Vec<String>,
    /// Where the nodes may have volumes of quorate's storage class.
    volume_roots: Vec<String>,
    refusals: Vec<Problem>,
}

pub fn plan(
    admission: &Admission<'_>,
    request: &PowerRequest,
) -> Result<PlanPowerResponse, Problem> {
    let proposal = evaluate(admission.shared, request)?;
    let record = &proposal.entry.value;
    let reset = StepKind::Reset.properties();
    let steps = proposal
        .reset
        .iter()
        .map(|node| plan::step(node, reset.action, reset.description.to_owned()));
    let stage = PlanStage {
        steps: steps.collect(),
    };
    Ok(PlanPowerResponse {
        cluster: record.name.clone(),
        revision: record.revision,
        forget: true,
        stages: [stage]
            .into_iter()
            .filter(|it| !it.steps.is_empty())
            .collect(),
        warnings: warnings(admission.shared, &proposal, request),
        refusals: proposal.refusals,
        ..PlanPowerResponse::default()
    })
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &PowerRequest,
) -> Result<ApplyResponse, Problem> {
    if !admission.caller.starts_with("admin/") && admission.caller != COORDINATOR {
        return Err(
            Problem::new(Code::DeniedForget, "only an admin may forget a cluster")
                .at(request.forget.clone())
                .because("the cluster's data may be lost")
                .next("ask an admin; to list the admins: quorate certificates issued 'admin/*'"),
        );
    }
    let proposal = evaluate(admission.shared, request)?;
    ensure_none(proposal.refusals)?;
    let mut updated = proposal.entry.value;
    updated.survivors.clear();
    updated.dirty = proposal.reset.into_iter().collect();
    updated.active.retain(|it| {
        matches!(
            it,
            ActiveOperation::EndpointRotation(_)
                | ActiveOperation::Renewal(_)
                | ActiveOperation::Drill(_)
        )
    });
    let mut shutdown = Shutdown::new(ShutdownTarget::Forgotten, admission.shared.now());
    if request.delete_volumes {
        shutdown.volume_roots = proposal.volume_roots;
    }
    updated
        .active
        .suspend_for(ActiveOperation::Shutdown(shutdown));
    let kind = OperationKind::ClusterForget;
    let mut transaction = Transaction::new().delete(Key::membership_lock(&updated.name));
    // The record of an abandoned uninstallation would later reset the nodes that are to keep running. An uninstallation
    // itself forgets the coordinators' etcd when it removes the standbys.
    if !request.reset && request.forget != CLUSTER {
        transaction = transaction.delete(Key::uninstallation());
    }
    let known = Some(proposal.entry.revision);
    admission.begin(kind, updated, known, transaction).await
}

fn evaluate(shared: &Shared, request: &PowerRequest) -> Result<Proposal, Problem> {
    let entry = shared.cluster_entry(&request.forget)?;
    let record = &entry.value;
    let facts = Observation::of(shared, record)?.facts;
    let names = record.spec.nodes.iter().map(|node| &node.config.name);
    let (reset, disconnected) = names
        .filter(|name| request.reset && !facts.is_untouched(&NodeName((*name).clone())))
        .cloned()
        .partition(|name| facts.node(&NodeName(name.clone())).connected);
    let refusals = fencing_refusal(record).filter(|_| !request.reset);
    Ok(Proposal {
        refusals: refusals.into_iter().collect(),
        volume_roots: volume_roots(shared, record),
        reset,
        disconnected,
        entry,
    })
}

/// The nodes know the roots of volumes from before a change of `storage.local`, also while the API is down.
pub fn volume_roots(shared: &Shared, record: &ClusterRecord) -> Vec<String> {
    let local = record.spec.local_volumes.iter();
    let mut roots = BTreeSet::from_iter(local.map(|it| volumes::root(&it.directory, &record.id)));
    let agents = shared.agents_of(record);
    let disks = agents
        .values()
        .filter_map(|agent| agent.report.as_ref()?.volumes.as_ref());
    let paths = disks
        .flat_map(|disk| &disk.directories)
        .filter_map(|it| DirectoryPath::parse(&it.path));
    let own = paths.filter(|path| path.cluster_id() == record.id);
    roots.extend(own.map(|path| path.root.to_owned()));
    // An earlier attempt may have reset the nodes that reported them.
    let earlier = record.active.shutdown().into_iter();
    roots.extend(earlier.flat_map(|it| it.volume_roots.clone()));
    Vec::from_iter(roots)
}

/// Refuses while fencing is armed, because the nodes would unexpectedly stop their pods once the coordinator is gone.
fn fencing_refusal(record: &ClusterRecord) -> Option<Problem> {
    (record.isolation.fence_ms > 0 && !record.isolation.armed.is_empty()).then(|| {
        Problem::new(
            Code::RefusedFenced,
            "fencing is enabled: the cluster's nodes freeze stateful pods when they are isolated",
        )
        .at(record.name.clone())
        .next("remove deadNodes from the cluster file, apply it and retry; or reset the nodes: --reset")
    })
}

fn warnings(shared: &Shared, proposal: &Proposal, request: &PowerRequest) -> Vec<String> {
    let record = &proposal.entry.value;
    let mut warnings = Vec::new();
    if request.reset && record.bootstrap_node.is_some() {
        warnings.push(format!(
            "etcd's data is deleted; to save it first: quorate snapshot create --cluster {}",
            record.name
        ));
        warnings.extend(fate_of_volumes(proposal, request));
        let kept = match record.spec.has_kubernetes() {
            true => {
                "snapshots, backups, and the data of hostPath volumes and of other storage classes stay"
            }
            false => "snapshots and backups stay",
        };
        warnings.push(kept.to_owned());
        if record.spec.encrypts_secrets() {
            warnings.push(format!(
                "the Secrets in a snapshot need the encryption keys, which stay on each control plane as {}",
                kept_keys(&record.id)
            ));
        }
    }
    if has_application(&shared.store, &record.name) {
        let outcome = match request.reset {
            true => "the application is removed",
            false => {
                "the coordinator stops managing the application, and does not resume that after an adoption"
            }
        };
        warnings.push(format!(
            "{outcome}; its settings and licence are deleted from the coordinator"
        ));
    }
    if !proposal.disconnected.is_empty() {
        warnings.push(format!(
            "these nodes cannot be reached and are not reset: {}",
            proposal.disconnected.join(", ")
        ));
    }
    if !request.reset && record.bootstrap_node.is_some() {
        warnings.push(
            "the machines keep running unmanaged, and must be reset before they can join another cluster"
                .to_owned(),
        );
    }
    warnings
}

fn fate_of_volumes(proposal: &Proposal, request: &PowerRequest) -> Option<String> {
    if proposal.volume_roots.is_empty() || proposal.reset.is_empty() {
        return None;
    }
    let roots = proposal.volume_roots.join(", ");
    Some(match request.delete_volumes {
        true => format!(
            "the volumes in {roots} are deleted with their local copies, on {}",
            named(&proposal.reset)
        ),
        false => format!(
            "the volumes stay on the machines' disks, in {roots}, but no claim will point to them; to delete them too, add --delete-volumes"
        ),
    })
}
