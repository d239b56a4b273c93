//! `quorate endpoint rotate`, `rollback`, `drop` and `repair`, and `quorate certificates set-names`. A rotation without
//! an old address is a repair: it only updates certificate SANs and kubeconfigs.

pub mod admit;
mod advance;
pub mod describe;
mod precheck;
#[cfg(test)]
mod tests;
mod validate;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use super::refusals::busy;
use crate::engine::execute::LoopState;
use crate::engine::observe::View;
use crate::engine::state::ClusterRecord;
use quorate_planner::model::{Decision, EndpointRotation};
use quorate_proto::v1::Problem;

#[tonic::async_trait]
impl Operation for EndpointRotation {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let (name, target) = (&record.name, &self.target);
        let Some(previous) = &self.previous else {
            let what = "certificate SANs and kubeconfigs are being updated";
            return Some(busy(record, what).next(format!("quorate status {name}, then retry")));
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

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        advance::advance(cx, view, self, decision).await
    }
}
