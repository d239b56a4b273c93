//! `quorate cluster stop`, `quorate cluster start` and `quorate cluster forget`. A stop stays in the cluster's record
//! until the cluster has started again.

pub mod admit;
mod advance;
pub mod describe;
pub mod forget;
#[cfg(test)]
mod tests;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use crate::engine::execute::LoopState;
use crate::engine::observe::View;
use crate::engine::state::ClusterRecord;
use quorate_planner::model::{Decision, Shutdown, ShutdownTarget};
use quorate_proto::v1::{Code, Health, Problem};

#[tonic::async_trait]
impl Operation for Shutdown {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let name = &record.name;
        let (what, next) = match self.wanted {
            ShutdownTarget::Stopped => (
                "the cluster is stopped",
                format!("start it first: quorate cluster start {name}"),
            ),
            ShutdownTarget::Running => (
                "the cluster is being started",
                format!("see its progress: quorate status {name}"),
            ),
            ShutdownTarget::Forgotten => (
                "the cluster is being forgotten",
                format!(
                    "see its progress: quorate status {name}; to continue: quorate cluster forget {name}"
                ),
            ),
        };
        let since = crate::clock::rfc3339(i64::try_from(self.since.0).unwrap_or_default());
        Some(
            Problem::new(Code::RefusedStopped, format!("{what} (since {since})"))
                .at(name.clone())
                .next(next),
        )
    }

    fn cancel_refusal(&self, name: &str) -> Option<CancelRefusal> {
        let (cause, next) = match self.wanted {
            ShutdownTarget::Stopped => (
                "some nodes are already stopped, and stay stopped until the cluster is started",
                format!("quorate cluster start {name}"),
            ),
            ShutdownTarget::Running => (
                "some nodes are already running, and keep running until the cluster is stopped",
                format!("quorate cluster stop {name}"),
            ),
            ShutdownTarget::Forgotten => (
                "forgetting a cluster and resetting its machines cannot be undone",
                format!("to leave the other machines as they are: quorate cluster forget {name}"),
            ),
        };
        let cause = cause.to_owned();
        Some(CancelRefusal { cause, next })
    }

    fn yields_to_recovery(&self) -> bool {
        // A start may never reach a quorum.
        self.wanted == ShutdownTarget::Running
    }

    fn has_progress_deadline(&self) -> bool {
        false
    }

    fn on_failure(&self, _view: &View) -> OnFailure {
        OnFailure::Keep
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        advance::advance(cx, view, self, decision).await
    }

    fn health(&self, record: &ClusterRecord) -> Option<Health> {
        Some(match self.wanted {
            ShutdownTarget::Running => Health::Starting,
            ShutdownTarget::Forgotten => Health::BeingForgotten,
            // The cluster stays stopped when its machines are switched off afterwards.
            ShutdownTarget::Stopped if record.operation.is_none() => Health::Stopped,
            ShutdownTarget::Stopped => Health::Stopping,
        })
    }
}
