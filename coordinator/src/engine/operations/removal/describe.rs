//! The plan of a removal or a replacement, with its warnings.

use super::admit::{Proposal, consider};
use super::successor;
use crate::engine::operations::admission::Admission;
use crate::engine::operations::plan;
use crate::engine::shared::Shared;
use crate::engine::state::ClusterRecord;
use crate::spec::file::Mode;
use quorate_planner::model::{Leaving, NodeName};
use quorate_planner::safety::quorum;
use quorate_proto::v1::{PlanRemovalResponse, Problem, QuorumEffect, RemovalRequest};
use std::collections::BTreeSet;

pub fn plan(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<PlanRemovalResponse, Problem> {
    Ok(
        planned(admission, request).unwrap_or_else(|problem| PlanRemovalResponse {
            node: request.node.clone(),
            refusals: vec![problem],
            ..PlanRemovalResponse::default()
        }),
    )
}

fn planned(
    admission: &Admission<'_>,
    request: &RemovalRequest,
) -> Result<PlanRemovalResponse, Problem> {
    if let Some(awaited) = successor::awaited(admission, request)? {
        return Ok(awaited.plan(request));
    }
    let proposal = consider(admission, request)?;
    let mut answer = PlanRemovalResponse {
        cluster: proposal.updated.name.clone(),
        node: request.node.clone(),
        successor: successor(&proposal.leaving),
        revision: proposal.entry.value.revision,
        refusals: proposal.refusals.clone(),
        ..PlanRemovalResponse::default()
    };
    if answer.refusals.is_empty() {
        (answer.stages, answer.quorum) = plan::predict(&proposal.updated, &proposal.seen);
        answer.warnings = warnings(admission.shared, &proposal, &answer.quorum);
    }
    Ok(answer)
}

fn successor(leaving: &Leaving) -> String {
    leaving.successor.iter().map(|it| it.0.clone()).collect()
}

fn warnings(shared: &Shared, proposal: &Proposal, effects: &[QuorumEffect]) -> Vec<String> {
    let mut warnings = Vec::new();
    let (updated, leaving) = (&proposal.updated, &proposal.leaving);
    let node = &leaving.node;
    let config = updated.spec.node(&node.0).map(|it| it.config.clone());
    let config = config.unwrap_or_default();
    if let (Some(first), Some(last)) = (effects.first(), effects.last())
        && config.member
        && last.tolerance < first.tolerance
    {
        warnings.push(format!(
            "{} voters tolerate {} failures, the {} that stay tolerate {}",
            first.voters, first.tolerance, last.voters, last.tolerance
        ));
    }
    if leaving.without_storage && updated.spec.storage.is_some() {
        warnings.push(format!(
            "storage is not asked whether it can do without {node}: what only {node} holds is lost"
        ));
    }
    let lowest = effects.iter().min_by_key(|it| it.tolerance);
    if let Some(lowest) = lowest
        && leaving.successor.is_some()
        && config.member
        && lowest.tolerance == 0
    {
        warnings.push(format!(
            "for a while there are {} voters, which tolerate no failure",
            lowest.voters
        ));
    }
    let external = updated.spec.mode == Mode::External || updated.external;
    if external && config.member {
        warnings.push(format!(
            "the load balancer is not quorate's: take {node} ({}) out of it before you go on",
            config.address
        ));
    }
    if updated.spec.mode == Mode::None && config.member {
        warnings.push(format!(
            "there is no load balancer: clients that call {} itself have to be told another address",
            config.address
        ));
    }
    for balancer in updated
        .spec
        .nodes
        .iter()
        .filter(|it| it.config.load_balancer)
    {
        let name = NodeName(balancer.config.name.clone());
        if config.member && &name != node && !proposal.seen.facts.node(&name).connected {
            warnings.push(format!(
                "{name} cannot be reached: if it serves, requests through it may fail until its health check notices"
            ));
        }
    }
    if let Some(new) = leaving.successor.as_ref().filter(|it| *it != node)
        && shared.agents.get(&new.0).is_none()
    {
        warnings.push(format!(
            "{new} is not enrolled yet, and is waited for: quorate token create --node {new}"
        ));
    }
    warnings.extend(even(updated, leaving));
    warnings
}

fn even(updated: &ClusterRecord, leaving: &Leaving) -> Option<String> {
    let names: BTreeSet<&str> = updated
        .spec
        .members()
        .map(|it| it.config.name.as_str())
        .collect();
    let left = names.len() - usize::from(names.contains(leaving.node.0.as_str()));
    let goes = leaving.successor.is_none() && names.contains(leaving.node.0.as_str());
    (goes && left > 0 && left.is_multiple_of(2)).then(|| {
        format!(
            "an even number of voters stays: {left} tolerate {}, as {} would",
            quorum::tolerance(left, left),
            left - 1
        )
    })
}
