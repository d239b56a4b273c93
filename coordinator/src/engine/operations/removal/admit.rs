//! Validates a request to remove or replace a node, and starts or resumes the removal.

use super::precheck::{self, Case};
use super::successor::{self, place_successor};
use crate::engine::observe::{Observation, facts_from, pace};
use crate::engine::operations::admission::{self, Admission};
use crate::engine::operations::refusals::ensure_none;
use crate::engine::shared::Shared;
use crate::engine::state::{ClusterRecord, OperationKind, desired};
use crate::store::{Entry, Transaction};
use quorate_planner::health::{Presence, presence};
use quorate_planner::model::{ActiveOperation, Facts, Intent, Leaving, NodeName};
use quorate_proto::v1::*;

/// What was asked for, looked at.
pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    /// The record as it would be.
    pub updated: ClusterRecord,
    pub leaving: Leaving,
    pub seen: Observation,
    pub refusals: Vec<Problem>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<ApplyResponse, Problem> {
    if let Some(awaited) = successor::awaited(admission, request)? {
        return awaited.begin(admission).await;
    }
    let proposal = consider(admission, request)?;
    ensure_none(proposal.refusals)?;
    let present = &proposal.entry.value;
    if let Some(operation) = admission.shared.running_operation(present)?
        && present.active.removal() == Some(&proposal.leaving)
    {
        return Ok(admission::running(operation));
    }
    let kind = match proposal.leaving.successor {
        None => OperationKind::NodeRemove,
        Some(_) => OperationKind::NodeReplace,
    };
    let known = Some(proposal.entry.revision);
    admission
        .begin(kind, proposal.updated, known, Transaction::new())
        .await
}

pub fn consider(admission: &Admission<'_>, request: &RemovalRequest) -> Result<Proposal, Problem> {
    let shared = admission.shared;
    let cluster = shared
        .cluster_of(&request.node)
        .ok_or_else(|| unknown_node(&request.node))?;
    let entry = shared.cluster_entry(&cluster)?;
    let resumed = resumed(&entry.value, request);
    let (entry, leaving) = match resumed {
        Some(leaving) => (entry, leaving),
        None => {
            let entry = admission.idle_except(&cluster, &request.node)?;
            (entry, fresh(shared, request))
        }
    };
    let mut updated = entry.value.clone();
    // From here on only members hand on what makes this cluster.
    updated.formed = true;
    updated
        .active
        .set(ActiveOperation::Removal(leaving.clone()));
    let node = updated.spec.node(&request.node).cloned();
    let node = node.ok_or_else(|| unknown_node(&request.node))?;
    if entry.value.active.removal().is_none() {
        place_successor(shared, &mut updated, &node, request)?;
    }
    let intent = desired::intent(&updated);
    let now = shared.now();
    let mut agents = shared.agents_of(&updated);
    if leaving.dead {
        // Some seconds of silence bear the operator out, while its session may stand for half a minute.
        pace::disconnect_silent(&mut agents, &desired::intent(&entry.value), now);
    }
    let facts = facts_from(shared, &updated, &intent, &agents, now)?;
    let leaving = match entry.value.active.removal() {
        None => settled(leaving, &facts, &intent),
        Some(_) => leaving,
    };
    updated
        .active
        .set(ActiveOperation::Removal(leaving.clone()));
    let case = Case {
        record: &updated,
        intent: &intent,
        facts: &facts,
        leaving: &leaving,
        node: &node,
    };
    // What has begun has passed them; from then on the planner waits where it would not be safe.
    let refusals = match entry.value.active.removal() {
        None => precheck::refusals(&case),
        Some(_) => Vec::new(),
    };
    Ok(Proposal {
        entry,
        updated,
        leaving,
        seen: Observation { intent, facts, now },
        refusals,
    })
}

fn unknown_node(node: &str) -> Problem {
    Problem::new("not-found-node", format!("no cluster has a node {node:?}"))
        .because("it never joined one, or has left already")
        .next("quorate nodes lists them; to shut out an agent: quorate node revoke NAME")
}

/// The removal under way, if it is the one that is asked for; that the machine is gone may be said later.
fn resumed(record: &ClusterRecord, request: &RemovalRequest) -> Option<Leaving> {
    let leaving = record.active.removal()?;
    let same = leaving.node.0 == request.node && leaving.successor == wanted(request);
    same.then(|| Leaving {
        dead: leaving.dead || request.dead,
        without_storage: leaving.without_storage || request.without_storage,
        ..leaving.clone()
    })
}

fn wanted(request: &RemovalRequest) -> Option<NodeName> {
    let name = match request.successor.as_str() {
        "" => &request.node,
        other => other,
    };
    request.replace.then(|| NodeName(name.to_owned()))
}

fn fresh(shared: &Shared, request: &RemovalRequest) -> Leaving {
    let agent = shared.agents.get(&request.node);
    Leaving {
        node: NodeName(request.node.clone()),
        identity: agent.map(|it| it.node_id).unwrap_or_default(),
        dead: request.dead,
        successor: wanted(request),
        without_storage: request.without_storage,
        drained: false,
        removed: false,
        stopped: false,
        reset: false,
        deleted: false,
    }
}

/// A machine that has enrolled anew under the same name keeps its certificate.
fn settled(mut leaving: Leaving, facts: &Facts, intent: &Intent) -> Leaving {
    let node = intent.node(&leaving.node);
    let clean = node.is_some_and(|node| presence(facts, node) == Presence::Clean);
    if clean && leaving.successor.as_ref() == Some(&leaving.node) {
        leaving.identity.clear();
    }
    leaving
}
