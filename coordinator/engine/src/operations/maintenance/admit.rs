//! Selects the nodes of a maintenance, puts them in order, and starts the operation.

use crate::observe::Observation;
use crate::operations::admission::{self, Admission};
use crate::operations::agent_upgrade;
use crate::operations::refusals::{ensure_none, not_a_node};
use quorate_planner::health::reachable;
use quorate_planner::model::{
    ActiveOperation, DesiredNode, Inputs, MaintainedNode, Maintenance, MaintenanceStage,
    NodeMaintenance, NodeName, Time, WaitReason,
};
use quorate_planner::operations::maintenance::is_drained_for_reboot;
use quorate_planner::safety::outage::{downtime, schedulable_workers};
use quorate_proto::v1::{ApplyResponse, Code, MaintenanceAction, MaintenanceRequest, Problem};
use quorate_state::{ClusterRecord, OperationKind};
use quorate_store::Entry;
use quorate_text::names::named;
use std::collections::BTreeSet;

pub struct Proposal {
    pub entry: Entry<ClusterRecord>,
    pub seen: Observation,
    pub maintenance: NodeMaintenance,
    pub refusals: Vec<Problem>,
    pub warnings: Vec<String>,
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &MaintenanceRequest,
) -> Result<ApplyResponse, Problem> {
    if request.action() == MaintenanceAction::UpgradeAgent {
        return agent_upgrade::begin(admission, request).await;
    }
    let proposal = evaluate(admission, request)?;
    ensure_none(proposal.refusals)?;
    let entry = proposal.entry;
    let maintenance = proposal.maintenance;
    if maintenance.batches.is_empty() {
        return Ok(admission::nothing_to_do());
    }
    let kind = match maintenance.action {
        Maintenance::Reboot => OperationKind::NodeReboot,
        Maintenance::Patch => OperationKind::NodePatch,
        Maintenance::Drain => OperationKind::NodeDrain,
        Maintenance::Uncordon => OperationKind::NodeUncordon,
        Maintenance::UpgradeAgent => OperationKind::NodeUpgradeAgent,
    };
    let record = entry.value.with(ActiveOperation::Maintenance(maintenance));
    admission.start(kind, record, entry.revision).await
}

pub fn evaluate(
    admission: &Admission<'_>,
    request: &MaintenanceRequest,
) -> Result<Proposal, Problem> {
    let action = match request.action() {
        MaintenanceAction::Reboot => Maintenance::Reboot,
        MaintenanceAction::Patch => Maintenance::Patch,
        MaintenanceAction::Drain => Maintenance::Drain,
        MaintenanceAction::Uncordon => Maintenance::Uncordon,
        MaintenanceAction::UpgradeAgent | MaintenanceAction::Unspecified => {
            return Err(
                Problem::new(Code::InvalidAction, "the request has no known action")
                    .next("use the same release of quorate as the coordinator"),
            );
        }
    };
    let shared = admission.shared;
    let cluster = agent_upgrade::cluster_of(shared, request)?;
    let entry = admission.idle(&cluster)?;
    let seen = Observation::of(shared, &entry.value)?;
    let spec = &entry.value.spec;
    if let Some(node) = request.nodes.iter().find(|it| spec.node(it).is_none()) {
        return Err(not_a_node(node, &cluster));
    }
    let needs_reboot = |node: &DesiredNode| {
        let agent = shared.agents.get(&node.name.0);
        agent.is_some_and(|it| it.host().is_some_and(|it| it.reboot_required))
    };
    let nodes = seen.desired.nodes.iter();
    let nodes = nodes.filter(|it| request.nodes.is_empty() || request.nodes.contains(&it.name.0));
    let nodes: Vec<&DesiredNode> = nodes
        .filter(|it| !request.only_required || needs_reboot(it))
        .collect();
    let mut refusals = Vec::new();
    let mut warnings = Vec::new();
    refusals.extend(nodes.iter().filter_map(|it| refusal(&seen, action, it)));
    for node in nodes.iter().filter(|_| action.may_reboot()) {
        match downtime(&seen.facts, &seen.desired, node) {
            Some(reason) if request.accept_downtime => {
                warnings.push(format!("{}: {reason}", loss(&node.name, &reason)))
            }
            Some(reason) => refusals.push(downtime_refusal(&node.name, &reason)),
            None => {}
        }
    }
    warnings.extend(coordinator_warning(&seen, &nodes).filter(|_| action.may_reboot()));
    warnings.extend(last_node_warning(&seen, action, &nodes));
    let maintenance = NodeMaintenance {
        accept_downtime: request.accept_downtime,
        without_storage: request.without_storage,
        ..NodeMaintenance::new(action, batches(seen.inputs(), nodes))
    };
    Ok(Proposal {
        entry,
        seen,
        maintenance,
        refusals,
        warnings,
    })
}

/// The patch of `nodes` in a maintenance window. It begins with those in `first`, and no batch has all the workers.
pub fn scheduled(
    seen: Inputs<'_>,
    nodes: &BTreeSet<NodeName>,
    first: &BTreeSet<String>,
    until: Time,
) -> NodeMaintenance {
    let desired = seen.desired;
    let spare = schedulable_workers(seen).skip(1).count();
    let nodes = desired
        .nodes
        .iter()
        .filter(|node| nodes.contains(&node.name));
    let whole = batches(seen, nodes.collect());
    let parts = whole.iter().flat_map(|batch| batch.chunks(spare.max(1)));
    let mut batches = Vec::from_iter(parts.map(<[_]>::to_vec));
    batches.sort_by_key(|batch| !batch.iter().any(|it| first.contains(&it.name.0)));
    NodeMaintenance {
        until: Some(until),
        ..NodeMaintenance::new(Maintenance::Patch, batches)
    }
}

/// Servers, load balancers and coordinators go one at a time, and the workers follow as they do in an upgrade.
fn batches(seen: Inputs<'_>, nodes: Vec<&DesiredNode>) -> Vec<Vec<MaintainedNode>> {
    let (single, mut workers): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| {
        node.is_server() || node.balancer || seen.facts.coordinators.machines.contains(&node.name)
    });
    // A storage check approves one node, on the condition that all others run.
    let size = match seen.desired.storage {
        true => 1,
        false => seen.desired.update.max_unavailable.max(1),
    };
    workers.sort_by_key(|it| it.zone.as_deref());
    let zones = workers.chunk_by(|one, other| one.zone == other.zone);
    let mut batches = quorate_planner::rollout::one_at_a_time(single);
    batches.extend(zones.flat_map(|it| it.chunks(size)).map(<[_]>::to_vec));
    let maintained = |node: &DesiredNode| {
        let boot_id = seen.facts.node(&node.name).boot_id.known();
        MaintainedNode {
            name: node.name.clone(),
            boot_id: boot_id.cloned().unwrap_or_default(),
            stage: MaintenanceStage::Pending,
        }
    };
    let batches = batches.into_iter();
    batches
        .map(|it| it.into_iter().map(maintained).collect())
        .collect()
}

/// Warns if the evicted pods have nowhere to go.
fn last_node_warning(
    seen: &Observation,
    action: Maintenance,
    nodes: &[&DesiredNode],
) -> Option<String> {
    let chosen = BTreeSet::from_iter(nodes.iter().map(|node| &node.name));
    let workers = Vec::from_iter(schedulable_workers(seen.inputs()));
    if !workers.iter().all(|node| chosen.contains(&node.name)) {
        return None;
    }
    let names = named(&Vec::from_iter(workers.iter().map(|node| &node.name)));
    match workers[..] {
        [] => None,
        [_] if action == Maintenance::Drain => Some(format!(
            "{names} is the last node that takes pods, so the evicted pods stay down until it is uncordoned"
        )),
        _ if action == Maintenance::Drain => Some(format!(
            "{names} are the last nodes that take pods, so the evicted pods stay down until one is uncordoned"
        )),
        [only] if action.may_reboot() && is_drained_for_reboot(&seen.desired, only) => {
            Some(format!(
                "{names} is the last node that takes pods, so the evicted pods stay down until it is back"
            ))
        }
        _ => None,
    }
}

fn coordinator_warning(seen: &Observation, nodes: &[&DesiredNode]) -> Option<String> {
    let machines = &seen.facts.coordinators.machines;
    let affected = nodes.iter().filter(|node| machines.contains(&node.name));
    let names = Vec::from_iter(affected.map(|node| node.name.0.as_str())).join(", ");
    (!names.is_empty()).then(|| match machines.len() {
        1 => format!("{names} has the only coordinator, so the operation pauses while it reboots"),
        _ => format!("a coordinator runs on {names}; if it leads, quorate pauses until another has taken over"),
    })
}

/// The reboot that nodes need to return to service.
pub fn reboot(seen: Inputs<'_>, nodes: &BTreeSet<NodeName>) -> NodeMaintenance {
    let nodes = nodes.iter().filter_map(|name| seen.desired.node(name));
    NodeMaintenance::new(Maintenance::Reboot, batches(seen, nodes.collect()))
}

fn refusal(seen: &Observation, action: Maintenance, node: &DesiredNode) -> Option<Problem> {
    let Observation { facts, desired, .. } = seen;
    let name = &node.name;
    let known = facts.node(&node.name);
    let refused = |code, what: String, next: String| {
        Some(Problem::new(code, what).at(name.0.clone()).next(next))
    };
    let is_kubernetes = desired.has_kubernetes() && reachable::belongs(facts, node);
    if !action.may_reboot() && !is_kubernetes {
        return refused(
            Code::RefusedRole,
            format!("{name} is not a Kubernetes node, so it has no pods"),
            "leave it out".to_owned(),
        );
    }
    if action.may_reboot() && known.boot_id.known().is_none() {
        let what = format!("{name} cannot be rebooted: its agent is not connected");
        return refused(
            Code::RefusedUnreachable,
            what,
            "name the other nodes, or retry when it is back".to_owned(),
        );
    }
    None
}

fn loss(node: &NodeName, reason: &WaitReason) -> String {
    match matches!(reason, WaitReason::CoordinatorsLoseQuorum { .. }) {
        true => format!("no coordinator would serve while {node} reboots"),
        false => format!("clients would lose access while {node} reboots"),
    }
}

fn downtime_refusal(node: &NodeName, reason: &WaitReason) -> Problem {
    let code = match reason.is_quorum_loss() {
        true => Code::RefusedQuorumLoss,
        false => Code::RefusedDowntime,
    };
    Problem::new(code, loss(node, reason))
        .at(node.0.clone())
        .because(reason.to_string())
        .next("quorate status names the single points of failure; to reboot it anyway, add --accept-downtime")
}
