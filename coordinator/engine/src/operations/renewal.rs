//! `quorate certificates renew`: renews the control planes' certificates.

pub mod admit;

use super::operation::{Effect, Operation, discard_leftover, finish_if_complete};
use super::refusals::retry_later;
use crate::execute::LoopState;
use crate::observe::View;
use quorate_planner::model::{Decision, Renewal};
use quorate_proto::v1::Problem;
use quorate_state::ClusterRecord;

#[tonic::async_trait]
impl Operation for Renewal {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let nodes: Vec<&str> = self.nodes.iter().map(|node| node.0.as_str()).collect();
        Some(retry_later(record, "certificates are being renewed").because(nodes.join(", ")))
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        match view.operation {
            Some(_) => finish_if_complete(cx, view, decision).await,
            None => discard_leftover(cx, view).await,
        }
    }
}
