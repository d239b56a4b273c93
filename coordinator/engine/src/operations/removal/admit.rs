//! Validates a request to remove or replace a node, and starts or resumes the removal.

use super::precheck::{self, Case};
use super::successor::{self, add_replacement};
use super::volumes;
use crate::observe::{Observation, facts_from, pace};
use crate::operations::admission::{self, Admission};
use crate::operations::refusals::ensure_none;
use crate::shared::Shared;
use quorate_planner::health::{Presence, presence};
use quorate_planner::model::{
    ActiveOperation, DesiredState, Facts, Formation, Inputs, NodeName, Rejoin, Removal,
};
use quorate_planner::safety::volumes::carried;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, OperationKind, desired};
use quorate_store::Entry;

/// A validated removal request.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    /// The record to store if the request is admitted.
    pub updated: ClusterRecord,
    pub removal: Removal,
    pub observation: Observation,
    pub refusals: Vec<Problem>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<ApplyResponse, Problem> {
    if let Some(awaited) = successor::pending_replacement(admission, request)? {
        return awaited.begin(admission).await;
    }
    start(admission, evaluate(admission, request)?).await
}

/// Removes the node's etcd member, and joins it again with empty data.
pub async fn rebuild(admission: &Admission<'_>, node: &str) -> Result<ApplyResponse, Problem> {
    start(admission, evaluate_rebuild(admission, node)?).await
}

pub fn rebuild_refusals(admission: &Admission<'_>, node: &str) -> Vec<Problem> {
    evaluate_rebuild(admission, node).map_or_else(|problem| vec![problem], |it| it.refusals)
}

fn evaluate_rebuild(admission: &Admission<'_>, node: &str) -> Result<Proposal, Problem> {
    let request = RemovalRequest {
        node: node.to_owned(),
        replace: true,
        ..RemovalRequest::default()
    };
    evaluate_with(admission, &request, Some(Rejoin::Member))
}

async fn start(admission: &Admission<'_>, proposal: Proposal) -> Result<ApplyResponse, Problem> {
    ensure_none(proposal.refusals)?;
    let current = &proposal.entry.value;
    if let Some(operation) = admission.shared.running_operation(current)?
        && current.active.removal() == Some(&proposal.removal)
    {
        return Ok(admission::running(operation));
    }
    let kind = match proposal.removal.replacement {
        None => OperationKind::NodeRemove,
        Some(_) if proposal.removal.rebuilds_member() => OperationKind::Repair,
        Some(_) => OperationKind::NodeReplace,
    };
    let known = proposal.entry.revision;
    admission.start(kind, proposal.updated, known).await
}

pub fn evaluate(admission: &Admission<'_>, request: &RemovalRequest) -> Result<Proposal, Problem> {
    evaluate_with(
        admission,
        request,
        successor::new_address(admission.shared, request)?.map(Rejoin::AtAddress),
    )
}

fn evaluate_with(
    admission: &Admission<'_>,
    request: &RemovalRequest,
    rejoin: Option<Rejoin>,
) -> Result<Proposal, Problem> {
    let shared = admission.shared;
    let cluster = shared
        .cluster_of(&request.node)
        .ok_or_else(|| unknown_node(&request.node))?;
    let entry = shared.cluster_entry(&cluster)?;
    let (entry, removal) = match resumed(&entry.value, request) {
        // A machine that has died meanwhile does not join again, and loses its certificate.
        Some(removal) if removal.dead && removal.rejoin.is_some() => {
            let identity = new_removal(shared, request, None).identity;
            (
                entry,
                Removal {
                    rejoin: None,
                    identity,
                    ..removal
                },
            )
        }
        Some(removal) => (entry, removal),
        None => {
            let entry = admission.idle_except(&cluster, &request.node)?;
            (entry, new_removal(shared, request, rejoin))
        }
    };
    let mut updated = entry.value.with(ActiveOperation::Removal(removal.clone()));
    // From now on, only joined control planes may pass on the cluster's CAs.
    updated.formation.reach(Formation::Formed);
    let node = updated.spec.node(&request.node).cloned();
    let node = node.ok_or_else(|| unknown_node(&request.node))?;
    if entry.value.active.removal().is_none() && removal.rejoin.is_none() {
        add_replacement(shared, admission.caller, &mut updated, &node, request)?;
    }
    let desired = desired::desired_state(&updated);
    let now = shared.now();
    let mut agents = shared.agents_of(&updated);
    if removal.dead {
        // A few seconds of silence confirm `--dead`, although the agent's session may stay open for half a minute.
        pace::disconnect_silent(&mut agents, &desired::desired_state(&entry.value), now);
    }
    let facts = facts_from(shared, &updated, &desired, &agents, now)?;
    let cx = Inputs::new(&facts, &desired, now);
    let removal = match entry.value.active.removal() {
        None => Removal {
            carries_volumes: !carried(cx, &removal).is_empty(),
            ..spare_reenrolled_node(removal, &facts, &desired)
        },
        Some(_) => removal,
    };
    updated
        .active
        .set(ActiveOperation::Removal(removal.clone()));
    let case = Case {
        record: &updated,
        desired: &desired,
        facts: &facts,
        removal: &removal,
        node: &node,
    };
    // A resumed removal has already passed the prechecks. From then on, the planner waits whenever a step would be unsafe.
    let mut refusals = match entry.value.active.removal() {
        None if request.replace => [precheck::refusals(&case), updated.unread_settings()].concat(),
        None => precheck::refusals(&case),
        Some(_) => Vec::new(),
    };
    if !removal.is_irreversible() {
        refusals.extend(volumes::refusals(cx, &removal));
    }
    Ok(Proposal {
        entry,
        updated,
        removal,
        observation: Observation {
            desired,
            facts,
            now,
        },
        refusals,
    })
}

fn unknown_node(node: &str) -> Problem {
    Problem::new(
        Code::NotFoundNode,
        format!("no cluster has a node {node:?}"),
    )
    .because("it never joined a cluster, or has already been removed")
    .next(
        "list the nodes: quorate node list; to revoke an agent's certificate: quorate node revoke NAME",
    )
}

/// The active removal, if the request matches it. The request may add `--dead`, skip the storage check or give up volumes.
fn resumed(record: &ClusterRecord, request: &RemovalRequest) -> Option<Removal> {
    let removal = record.active.removal()?;
    let same =
        removal.node.0 == request.node && removal.replacement == requested_replacement(request);
    same.then(|| Removal {
        dead: removal.dead || request.dead,
        without_storage: removal.without_storage || request.without_storage,
        lost_volumes: (removal.lost_volumes.iter().chain(&request.lose_volumes))
            .cloned()
            .collect(),
        ..removal.clone()
    })
}

fn requested_replacement(request: &RemovalRequest) -> Option<NodeName> {
    let name = match request.successor.as_str() {
        "" => &request.node,
        other => other,
    };
    request.replace.then(|| NodeName(name.to_owned()))
}

fn new_removal(shared: &Shared, request: &RemovalRequest, rejoin: Option<Rejoin>) -> Removal {
    let agent = shared
        .agents
        .get(&request.node)
        .filter(|_| rejoin.is_none());
    let has_other_machine = requested_replacement(request).is_some_and(|it| it.0 != request.node);
    let identity = agent.map(|agent| agent.node_id).unwrap_or_default();
    Removal {
        dead: request.dead,
        replacement: requested_replacement(request),
        rejoin,
        without_storage: request.without_storage,
        lost_volumes: request.lose_volumes.iter().cloned().collect(),
        carry_id: has_other_machine.then(|| shared.new_id().to_string()),
        ..Removal::new(NodeName(request.node.clone()), identity)
    }
}

/// A clean machine that has enrolled again under the same name keeps its certificate.
fn spare_reenrolled_node(mut removal: Removal, facts: &Facts, desired: &DesiredState) -> Removal {
    let node = desired.node(&removal.node);
    let clean = node.is_some_and(|node| presence(facts, node) == Presence::Clean);
    if clean && removal.replacement.as_ref() == Some(&removal.node) {
        removal.identity.clear();
    }
    removal
}
