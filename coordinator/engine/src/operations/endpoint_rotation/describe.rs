//! The plan of a rotation, with its warnings.

use super::admit::{is_current_endpoint, requested_rotation};
use super::{precheck, validate};
use crate::observe::Observation;
use crate::observe::join_tokens::{self, PRINT_JOIN_COMMAND};
use crate::operations::admission::Admission;
use crate::operations::plan::wire_stage;
use quorate_planner::health::reachable;
use quorate_planner::model::{ActiveOperation, DesiredState, Facts};
use quorate_planner::predict;
use quorate_proto::v1::{PlanRotationResponse, Problem, RotateEndpointRequest};
use quorate_state::{ClusterRecord, desired, load_balancer};
use std::collections::BTreeSet;

pub async fn plan(
    admission: &Admission<'_>,
    request: &RotateEndpointRequest,
) -> Result<PlanRotationResponse, Problem> {
    let shared = admission.shared;
    let record = shared.cluster_entry(&request.cluster)?.value;
    let target = validate::target(&record, request.to.as_ref())?;
    let from = record.spec.cluster.endpoint.clone();
    let mut response = PlanRotationResponse {
        cluster: record.name.clone(),
        from,
        to: Some(desired::endpoint(&target)),
        revision: record.revision,
        ..PlanRotationResponse::default()
    };
    if is_current_endpoint(&record, request)? {
        response.nothing_to_do = true;
        return Ok(response);
    }
    let rotation = match requested_rotation(admission, request) {
        Ok((_, rotation)) => rotation,
        Err(problem) => {
            response.refusals.push(problem);
            return Ok(response);
        }
    };
    response.refusals = precheck::refusals(shared, &record, &rotation).await?;
    let planned = record.with(ActiveOperation::EndpointRotation(rotation));
    let seen = Observation::of(shared, &planned)?;
    let tokens = join_tokens::valid_tokens(&shared.agents_of(&planned));
    response.warnings = warnings(&planned, &seen.facts, &seen.desired, &tokens);
    let stages = predict::unroll_endpoint_rotation(&seen.facts, &seen.desired, seen.now);
    response.stages = stages.iter().map(|it| wire_stage(it, &planned)).collect();
    Ok(response)
}

/// The health check of an external load balancer can be verified only while a control plane is down.
fn unverified_health_check(
    record: &ClusterRecord,
    facts: &Facts,
    desired: &DesiredState,
) -> Option<String> {
    let rotation = record.active.endpoint_rotation().filter(|it| it.external)?;
    let all_alive =
        desired.control_planes().count() == reachable::control_planes(facts, desired).len();
    all_alive.then(|| {
        format!(
            "{} is an external load balancer: its health check can be verified only while a control plane is down",
            rotation.target
        )
    })
}

/// `tokens` are the bootstrap tokens that are currently valid.
pub fn warnings(
    record: &ClusterRecord,
    facts: &Facts,
    desired: &DesiredState,
    tokens: &BTreeSet<String>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in reachable::unreachable(facts, desired) {
        warnings.push(format!(
            "{node} cannot be reached: the other nodes switch without it, and the old address is kept until it has been updated"
        ));
    }
    warnings.extend(unverified_health_check(record, facts, desired));
    if let Some(rotation) = record.active.endpoint_rotation()
        && let Some(previous) = &rotation.previous
    {
        warnings.push(format!(
            "update the kubeconfigs of users, CI and other machines that use {previous} before it is dropped"
        ));
        if record.spec.has_kubernetes() {
            let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();
            let token_list = match tokens.is_empty() {
                true => String::new(),
                false => format!(" (tokens: {})", tokens.join(", ")),
            };
            warnings.push(format!(
                "'kubeadm join' commands that were issued for {previous}{token_list} fail once it is dropped; print new ones after the switch: {PRINT_JOIN_COMMAND}"
            ));
        }
        for node in load_balancer::retired_after(record, rotation) {
            warnings.push(format!(
                "{node} stops serving the API when the rotation finishes; its other frontends are kept"
            ));
        }
    }
    warnings
}
