//! `quorate endpoint rotate`, `rollback`, `drop` and `repair`, and `quorate certificates set-names`. A rotation without
//! an old address is a repair: it only updates certificate SANs and kubeconfigs.

pub mod admit;
pub mod describe;
mod precheck;
#[cfg(test)]
mod tests;
mod validate;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation, discard_leftover};
use super::refusals::{busy, retry_later};
use crate::execute::{LoopState, completion};
use crate::observe::{View, join_tokens};
use quorate_planner::health::reachable;
use quorate_planner::model::{
    ActiveOperation, Advance, Decision, EndpointRotation, EndpointRotationStage, NodeName,
};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, desired, load_balancer};

#[tonic::async_trait]
impl Operation for EndpointRotation {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let name = &record.name;
        let target = &self.target;
        let Some(previous) = &self.previous else {
            let what = "certificate SANs and kubeconfigs are being updated";
            return Some(retry_later(record, what));
        };
        let what = format!("the endpoint is being moved from {previous} to {target}");
        Some(busy(record, &what).next(format!(
        "quorate endpoint show --cluster {name}; to resume: quorate endpoint rotate --cluster {name} {target}"
    )))
    }

    fn cancel_refusal(&self, cluster: &str) -> Option<CancelRefusal> {
        self.previous.as_ref()?;
        let cause = format!("the endpoint is being moved to {}", self.target);
        let next = match self.rollback().is_some() && !self.rolling_back {
            true => format!("quorate endpoint rollback --cluster {cluster}"),
            false => {
                format!("wait until it has finished: quorate endpoint show --cluster {cluster}")
            }
        };
        Some(CancelRefusal { cause, next })
    }

    fn yields_to_recovery(&self) -> bool {
        self.previous.is_none()
    }

    fn has_progress_deadline(&self) -> bool {
        self.previous.is_none()
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        match self.previous {
            Some(_) => OnFailure::Keep,
            // No command continues a repair, so it would only block other operations.
            None => OnFailure::Discard,
        }
    }

    /// Stores each stage of a rotation before its steps start, and ends the rotation.
    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if view.operation.is_none() {
            return match self.previous {
                // The operator resumes it or rolls it back.
                Some(_) => Ok(Effect::Unchanged),
                None => discard_leftover(cx, view).await,
            };
        }
        match decision.advance {
            Some(Advance::To(stage)) if view.may_start_steps() => {
                enter(cx, view, self, stage).await?
            }
            Some(Advance::Complete) => {
                let mut record = view.record.idle();
                if !record.endpoint.missed_rotation.is_empty() {
                    let old = self.previous.iter().map(|other| other.host.clone());
                    let dropped = old.chain(self.drop.clone());
                    record.endpoint.dropped_sans.extend(dropped);
                }
                record.endpoint.retired = load_balancer::retired_after(&view.record, self);
                completion::succeed(cx, view, record).await?;
            }
            Some(Advance::To(_)) | None => return Ok(Effect::Unchanged),
        }
        Ok(Effect::Changed)
    }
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
