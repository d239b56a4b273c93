//! The plan of a rotation, with its warnings.

use super::admit::{is_current_endpoint, wanted_rotation};
use super::{precheck, validate};
use crate::engine::observe::Observation;
use crate::engine::observe::join_tokens::{self, NEW_LINE};
use crate::engine::operations::admission::Admission;
use crate::engine::operations::plan::wire_stage;
use crate::engine::state::{ClusterRecord, desired, load_balancer};
use quorate_planner::health::reachable;
use quorate_planner::model::{ActiveOperation, Facts, Intent};
use quorate_planner::predict;
use quorate_proto::v1::{PlanRotationResponse, Problem, RotateEndpointRequest};
use std::collections::BTreeSet;

pub async fn plan(
    admission: &Admission<'_>,
    request: &RotateEndpointRequest,
) -> Result<PlanRotationResponse, Problem> {
    let shared = admission.shared;
    let record = shared.cluster_entry(&request.cluster)?.value;
    let target = validate::target(&record, request.to.as_ref())?;
    let from = record.spec.cluster.endpoint.clone();
    let mut answer = PlanRotationResponse {
        cluster: record.name.clone(),
        from,
        to: Some(desired::endpoint(&target)),
        revision: record.revision,
        ..PlanRotationResponse::default()
    };
    if is_current_endpoint(&record, request)? {
        answer.nothing_to_do = true;
        return Ok(answer);
    }
    let rotation = match wanted_rotation(admission, request) {
        Ok((_, rotation)) => rotation,
        Err(problem) => {
            answer.refusals.push(problem);
            return Ok(answer);
        }
    };
    answer.refusals = precheck::refusals(shared, &record, &rotation).await?;
    let planned = record.with(ActiveOperation::Rotation(rotation));
    let Observation { intent, facts, now } = Observation::of(shared, &planned)?;
    let tokens = join_tokens::alive(&shared.agents_of(&planned));
    answer.warnings = warnings(&planned, &facts, &intent, &tokens);
    let stages = predict::unroll_rotation(&facts, &intent, now);
    answer.stages = stages.iter().map(|it| wire_stage(it, &planned)).collect();
    Ok(answer)
}

/// Whether a foreign load balancer leaves a dead member out shows only while one is dead: with all of them alive every check passes.
fn unproven_checks(record: &ClusterRecord, facts: &Facts, intent: &Intent) -> Option<String> {
    let rotation = record.active.rotation().filter(|it| it.external)?;
    let all_alive = intent.members().count() == reachable::members(facts, intent).len();
    all_alive.then(|| {
        format!(
            "{} is not quorate's: that its health check leaves a dead member out is proven only while a member is down",
            rotation.target
        )
    })
}

/// `tokens`: those with which people may join nodes now.
pub fn warnings(
    record: &ClusterRecord,
    facts: &Facts,
    intent: &Intent,
    tokens: &BTreeSet<String>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in reachable::away(facts, intent) {
        warnings.push(format!(
            "{node} cannot be reached: the others move without it, the old name stays until it has followed"
        ));
    }
    warnings.extend(unproven_checks(record, facts, intent));
    let other = record.active.rotation().and_then(|it| it.other.as_ref());
    if let Some(other) = other {
        warnings.push(format!(
            "kubeconfigs of people, CI and other machines that name {other} are theirs to change before it is dropped"
        ));
        if record.spec.is_kubeadm() {
            let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();
            let which = match tokens.is_empty() {
                true => String::new(),
                false => format!(" (tokens: {})", tokens.join(", ")),
            };
            warnings.push(format!(
                "'kubeadm join' lines that were handed out for {other}{which} fail once it is dropped; print new ones after the switch: {NEW_LINE}"
            ));
        }
        let retired = record
            .active
            .rotation()
            .map(|it| load_balancer::retired_after(record, it));
        for node in retired.into_iter().flatten() {
            warnings.push(format!(
                "{node} serves the API no more at the end; its other front ends stay"
            ));
        }
    }
    warnings
}
