//! `quorate member remove`: removes an etcd member that belongs to no node of the cluster file.

pub mod admit;
pub mod describe;
#[cfg(test)]
mod tests;

use super::operation::{Effect, OnFailure, Operation, finish_if_complete};
use crate::engine::execute::LoopState;
use crate::engine::observe::View;
use crate::engine::state::ClusterRecord;
use quorate_planner::model::{Decision, OrphanRemoval};
use quorate_proto::v1::Problem;

#[tonic::async_trait]
impl Operation for OrphanRemoval {
    fn conflict(&self, _record: &ClusterRecord) -> Option<Problem> {
        None
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        OnFailure::Discard
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        finish_if_complete(cx, view, decision).await
    }
}
