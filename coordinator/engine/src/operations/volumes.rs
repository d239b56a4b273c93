//! The operations on volumes: the local copy before an application's update, and `quorate volume restore`, `revert` and `accept-empty`.

pub mod copy;
pub mod recreate;
pub mod switch;

use super::operation::{
    CancelRefusal, Effect, OnFailure, Operation, discard_leftover, finish_if_complete,
};
use super::refusals::retry_later;
use crate::execute::LoopState;
use crate::observe::View;
use quorate_planner::model::{
    ActiveOperation, Claim, Decision, Inputs, StepKind, VolumeCopy, VolumeSwitch,
};
use quorate_planner::safety::volumes::sharers;
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;
use quorate_text::names::named;

/// The warning for a claim that gets another directory, if it needs one.
pub fn split_warning(cx: Inputs<'_>, claim: &Claim) -> Option<String> {
    let others = Vec::from_iter(sharers(cx, claim).iter().map(|it| &it.name));
    (!others.is_empty()).then(|| {
        format!(
            "{} gets a directory of its own, and no longer shares its files with {}",
            claim.name,
            named(&others)
        )
    })
}

impl Operation for VolumeCopy {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        Some(retry_later(record, "volumes are being copied"))
    }
}

#[tonic::async_trait]
impl Operation for VolumeSwitch {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        Some(retry_later(record, "volumes are getting other data"))
    }

    fn cancel_refusal(&self, cluster: &str) -> Option<CancelRefusal> {
        self.is_releasing.then(|| CancelRefusal {
            cause: "a volume may have its new data already, so the others have to follow"
                .to_owned(),
            next: format!("quorate status {cluster}"),
        })
    }

    /// A failure before the release discards the operation's state, so that the volumes are released as they were.
    fn on_failure(&self, _view: &View) -> OnFailure {
        match self.is_releasing {
            true => OnFailure::Keep,
            false => OnFailure::Discard,
        }
    }

    fn retry_advice(&self) -> Option<&'static str> {
        (!self.is_releasing)
            .then_some("the volumes keep their data; fix the cause, then run the command again")
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if decision.has_step(StepKind::ReleaseVolumes) && !self.is_releasing {
            if !view.may_start_steps() {
                return Ok(Effect::Unchanged);
            }
            let releasing = ActiveOperation::VolumeSwitch(VolumeSwitch {
                is_releasing: true,
                ..self.clone()
            });
            cx.write(view, &view.record.with(releasing), "volumes-release")
                .await?;
            return Ok(Effect::Changed);
        }
        match view.operation.is_none() && decision.is_complete() {
            true => discard_leftover(cx, view).await,
            false => finish_if_complete(cx, view, decision).await,
        }
    }
}
