//! The rollout of a changed cluster file to running nodes. An apply or a returning worker starts it.

use super::operation::{Effect, OnFailure, Operation};
use crate::execute::LoopState;
use crate::observe::View;
use quorate_planner::model::Decision;
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, UpdateRecord};

#[tonic::async_trait]
impl Operation for UpdateRecord {
    /// A corrected file supersedes an update, and so does a recovery.
    fn conflict(&self, _: &ClusterRecord) -> Option<Problem> {
        None
    }

    /// The next apply needs to know which nodes have changed, and which are cordoned.
    fn on_failure(&self, _: &View) -> OnFailure {
        OnFailure::Keep
    }

    fn retry_advice(&self) -> Option<&'static str> {
        self.run.begun.then_some(
            "fix the cause, then try again, or apply the earlier file to roll back; finished steps are not repeated",
        )
    }

    /// An update ends with the rest of its apply, when the cluster has settled.
    async fn advance(&self, _: &mut LoopState, _: &View, _: &Decision) -> Result<Effect, Problem> {
        Ok(Effect::Unchanged)
    }
}
