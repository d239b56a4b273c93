//! The plan of a removal or a replacement, with its warnings.

use super::admit::{Proposal, evaluate};
use super::{successor, volumes};
use crate::operations::admission::Admission;
use crate::operations::plan;
use crate::shared::Shared;
use quorate_planner::model::{Facts, NodeName, Removal};
use quorate_planner::safety::quorum;
use quorate_proto::v1::{PlanRemovalResponse, Problem, QuorumEffect, RemovalRequest};
use quorate_spec::file::Mode;
use quorate_state::ClusterRecord;

pub fn plan(admission: &Admission<'_>, request: &RemovalRequest) -> PlanRemovalResponse {
    try_plan(admission, request).unwrap_or_else(|problem| PlanRemovalResponse {
        node: request.node.clone(),
        refusals: vec![problem],
        ..PlanRemovalResponse::default()
    })
}

fn try_plan(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<PlanRemovalResponse, Problem> {
    if let Some(awaited) = successor::pending_replacement(admission, request)? {
        return Ok(awaited.plan(request));
    }
    let proposal = evaluate(admission, request)?;
    let mut answer = PlanRemovalResponse {
        cluster: proposal.updated.name.clone(),
        node: request.node.clone(),
        successor: successor(&proposal.removal),
        revision: proposal.entry.value.revision,
        refusals: proposal.refusals.clone(),
        removes_coordinator: proposal
            .removal
            .removes_coordinator(&proposal.observation.facts),
        ..PlanRemovalResponse::default()
    };
    if answer.refusals.is_empty() {
        (answer.stages, answer.quorum) = plan::predict(&proposal.updated, &proposal.observation);
        answer.warnings = warnings(admission.shared, &proposal, &answer.quorum);
        if answer.removes_coordinator {
            let facts = &proposal.observation.facts;
            let removal = &proposal.removal;
            let warning = coordinator_warning(facts, removal, request.moves_coordinator);
            answer.warnings.push(warning);
        }
    }
    Ok(answer)
}

fn successor(removal: &Removal) -> String {
    removal.replacement.iter().map(|it| it.0.clone()).collect()
}

fn warnings(shared: &Shared, proposal: &Proposal, effects: &[QuorumEffect]) -> Vec<String> {
    let mut warnings = Vec::new();
    let updated = &proposal.updated;
    let removal = &proposal.removal;
    let node = &removal.node;
    let config = updated.spec.node(&node.0).map(|it| it.config.clone());
    let config = config.unwrap_or_default();
    if let (Some(first), Some(last)) = (effects.first(), effects.last())
        && updated.spec.holds_etcd(&config)
        && last.tolerance < first.tolerance
    {
        warnings.push(format!(
            "{} voters tolerate {} failures, and the remaining {} tolerate {}",
            first.voters, first.tolerance, last.voters, last.tolerance
        ));
    }
    if removal.without_storage && updated.spec.storage.is_some() {
        warnings.push(format!(
            "the storage check is skipped: data that only {node} holds will be lost"
        ));
    }
    let lowest = effects.iter().min_by_key(|it| it.tolerance);
    if let Some(lowest) = lowest
        && removal.replacement.is_some()
        && updated.spec.holds_etcd(&config)
        && lowest.tolerance == 0
    {
        warnings.push(format!(
            "the cluster will temporarily have {} voters, which tolerate no failure",
            lowest.voters
        ));
    }
    if updated.has_external_balancer() && config.member {
        let when = match updated.spec.documents.shutdown_delay_seconds {
            Some(_) => "afterwards",
            None => "before you continue",
        };
        warnings.push(format!(
            "quorate does not manage the load balancer: remove {node} ({}) from it {when}",
            config.address
        ));
    }
    if updated.spec.mode == Mode::None && config.member {
        warnings.push(format!(
            "there is no load balancer: clients that connect to {} directly need another address",
            config.address
        ));
    }
    for balancer in updated.spec.balancers() {
        let name = NodeName(balancer.config.name.clone());
        if config.member && &name != node && !proposal.observation.facts.node(&name).connected {
            warnings.push(format!(
                "{name} cannot be reached: if it is running, requests through it may fail until its health check notices the removal"
            ));
        }
    }
    if let Some(new) = removal.replacement.as_ref().filter(|it| *it != node)
        && shared.agents.get(&new.0).is_none()
    {
        warnings.push(format!(
            "{new} is not enrolled yet, and the replacement will wait for it: quorate token create --node {new}"
        ));
    }
    warnings.extend(even_voters_warning(updated, removal));
    warnings.extend(volumes::warnings(
        shared,
        updated,
        &proposal.observation,
        removal,
    ));
    warnings
}

/// If the coordinator `moves`, the replacement gets it before the removal, unless the node is dead or keeps its name.
fn coordinator_warning(facts: &Facts, removal: &Removal, moves: bool) -> String {
    let node = &removal.node;
    let machines = &facts.coordinators.machines;
    let added_first = removal
        .replacement
        .iter()
        .filter(|_| moves && !removal.dead);
    let others = machines
        .iter()
        .chain(added_first)
        .filter(|other| *other != node);
    let mut others = Vec::from_iter(others.map(|other| other.0.as_str()));
    others.sort_unstable();
    others.dedup();
    let mut text = format!(
        "{node} stops being a coordinator, which leaves {}",
        others.join(", ")
    );
    if others.len() < 2 || (others.len() == 2 && facts.coordinators.voters > 0) {
        text += ", with no failure to spare";
    }
    if !removal.dead {
        text += "; keep its machine running until `quorate coordinator list` no longer has it";
    }
    match &removal.replacement {
        Some(new) if others.contains(&new.0.as_str()) => text,
        Some(new) if moves => format!(
            "{text}. {new} takes over the role afterwards; if this command ends before that: quorate coordinator add {new}"
        ),
        Some(new) => format!(
            "{text}. {new} takes over the role only with --move-coordinator, or with: quorate coordinator add {new}"
        ),
        None => format!("{text}. To add another: quorate coordinator add NODE"),
    }
}

fn even_voters_warning(updated: &ClusterRecord, removal: &Removal) -> Option<String> {
    let left = updated.spec.etcd_members().count().saturating_sub(1);
    let shrinks = removal.replacement.is_none() && updated.is_etcd_member(&removal.node.0);
    (shrinks && left > 0 && left.is_multiple_of(2)).then(|| {
        format!(
            "an even number of voters remains: {left} tolerate {}, the same as {}",
            quorum::tolerance(left, left),
            left - 1
        )
    })
}
