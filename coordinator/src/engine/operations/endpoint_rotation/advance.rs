//! Stores each stage of a rotation before its steps start, and ends the rotation.

use crate::engine::execute::{LoopState, completion};
use crate::engine::observe::{View, join_tokens};
use crate::engine::operations::operation::{Effect, discard_leftover};
use crate::engine::state::{desired, load_balancer};
use quorate_planner::health::reachable;
use quorate_planner::model::{
    ActiveOperation, Advance, Decision, EndpointRotation, EndpointRotationStage, NodeName,
};
use quorate_proto::v1::Problem;

pub async fn advance(
    cx: &mut LoopState,
    view: &View,
    rotation: &EndpointRotation,
    decision: &Decision,
) -> Result<Effect, Problem> {
    if view.operation.is_none() {
        return match rotation.previous {
            // The operator resumes it or rolls it back.
            Some(_) => Ok(Effect::Unchanged),
            None => discard_leftover(cx, view).await,
        };
    }
    match decision.advance {
        Some(Advance::To(stage)) if view.may_start_steps() => {
            enter(cx, view, rotation, stage).await?
        }
        Some(Advance::Complete) => {
            let mut record = view.record.idle();
            if !record.endpoint.missed_rotation.is_empty() {
                let old = rotation.previous.iter().map(|other| other.host.clone());
                let dropped = old.chain(rotation.drop.clone());
                record.endpoint.dropped_sans.extend(dropped);
            }
            record.endpoint.retired = load_balancer::retired_after(&view.record, rotation);
            completion::succeed(cx, view, record).await?;
        }
        Some(Advance::To(_)) | None => return Ok(Effect::Unchanged),
    }
    Ok(Effect::Changed)
}

async fn enter(
    cx: &mut LoopState,
    view: &View,
    rotation: &EndpointRotation,
    stage: EndpointRotationStage,
) -> Result<(), Problem> {
    let mut entered = rotation.clone();
    entered.stage = stage;
    let mut record = view.record.with(ActiveOperation::EndpointRotation(entered));
    let is_cluster_node = |name: &&NodeName| {
        let node = record.spec.node(&name.0);
        node.is_some_and(|node| node.config.member || node.config.worker)
    };
    let unreachable: Vec<String> = reachable::unreachable(&view.facts, &view.desired)
        .iter()
        .filter(is_cluster_node)
        .map(|name| name.0.clone())
        .collect();
    match stage {
        EndpointRotationStage::Accept => {}
        EndpointRotationStage::Switch => {
            record.endpoint.missed_rotation.extend(unreachable);
            record.endpoint.join_tokens = join_tokens::valid_tokens(&view.agents);
            record.spec.cluster.endpoint = Some(desired::endpoint(&rotation.target));
            record.endpoint.external = rotation.external;
        }
        EndpointRotationStage::Soak
        | EndpointRotationStage::Drop
        | EndpointRotationStage::Retire => record.endpoint.missed_rotation.extend(unreachable),
    }
    cx.write(view, &record, &format!("endpoint-{}", stage.as_str()))
        .await?;
    cx.log(view, "", &stage_message(rotation, stage));
    if stage == EndpointRotationStage::Drop
        && let Some(warning) = join_tokens::drop_warning(&record, &view.agents)
    {
        cx.log(view, "", &warning);
    }
    Ok(())
}

fn stage_message(rotation: &EndpointRotation, stage: EndpointRotationStage) -> String {
    let target = &rotation.target;
    match stage {
        EndpointRotationStage::Accept => format!("adding {target} to the certificates"),
        EndpointRotationStage::Switch => {
            format!("{target} leads to this cluster; switching all endpoint references to it")
        }
        EndpointRotationStage::Soak => match &rotation.previous {
            Some(previous) => {
                format!("all references use {target}; waiting until no client uses {previous}")
            }
            None => format!("all references use {target}"),
        },
        EndpointRotationStage::Drop => "removing obsolete SANs from the certificates".to_owned(),
        EndpointRotationStage::Retire => "removing obsolete load balancer frontends".to_owned(),
    }
}
