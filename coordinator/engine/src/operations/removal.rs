//! `quorate node remove` and `quorate node replace`. The request stays in the cluster's record until the node is gone
//! or the removal is abandoned.

pub mod admit;
mod advance;
mod command;
pub mod describe;
mod precheck;
mod successor;
#[cfg(test)]
mod tests;
mod volumes;

use super::operation::{CancelRefusal, Effect, OnFailure, Operation};
use super::refusals::busy;
use crate::execute::{LoopState, storage};
use crate::observe::View;
use quorate_planner::model::{ActiveOperation, Decision, LeftCordons, Removal, StepKind};
use quorate_planner::operations::removal::can_stay;
use quorate_planner::safety::storage::lasting_refusal;
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OrderRecord};

#[tonic::async_trait]
impl Operation for Removal {
    fn conflict(&self, record: &ClusterRecord) -> Option<Problem> {
        let name = &record.name;
        let node = &self.node;
        let resume_command = command::resume(self);
        let cancel_hint = match record.operation.as_ref().filter(|_| !self.must_complete()) {
            Some(id) => format!("\nor keep the node: quorate operation cancel {id}"),
            None => String::new(),
        };
        let problem = busy(record, &format!("{node} is being removed from the cluster"));
        Some(problem.next(format!(
            "quorate status {name}; to continue: {resume_command}{cancel_hint}"
        )))
    }

    fn cancel_refusal(&self, _cluster: &str) -> Option<CancelRefusal> {
        let resume_command = command::resume(self);
        let progress = if self.is_irreversible() {
            "has stopped serving"
        } else if self.is_resetting {
            "is being reset"
        } else {
            "is handing over its volumes"
        };
        self.must_complete().then(|| CancelRefusal {
            cause: format!("{} {progress}, so its removal must be completed", self.node),
            next: format!("to continue: {resume_command}; if the machine will not come back: {resume_command} --dead"),
        })
    }

    fn on_failure(&self, view: &View) -> OnFailure {
        if !can_stay(view.inputs(), self) {
            return OnFailure::Keep;
        }
        // A node that was drained, or whose drain was cancelled, is still cordoned.
        let node = &self.node;
        let drain = view.facts.failure(StepKind::Drain, node);
        if self.drained || drain.is_some_and(|it| it.permanent) {
            return OnFailure::DiscardWithCordons(LeftCordons {
                lifted: Vec::new(),
                kept: vec![node.clone()],
            });
        }
        OnFailure::Discard
    }

    async fn advance(
        &self,
        cx: &mut LoopState,
        view: &View,
        decision: &Decision,
    ) -> Result<Effect, Problem> {
        if advance::record_commitment(cx, view, self, decision).await? {
            return Ok(Effect::Changed);
        }
        let waits = self.drained && !self.dead && !self.without_storage;
        if waits
            && view.operation.is_some()
            && view.membership_lock.is_none()
            && can_stay(view.inputs(), self)
            && let Some((node, reason)) = lasting_refusal(&view.facts)
            && *node == self.node
        {
            let problem = storage::refused_after_drain(node, reason);
            return advance::give_up(cx, view, self, problem).await;
        }
        // Pods whose volumes have not moved can run only here.
        if let Some(problem) =
            volumes::failed_carry(view, self).filter(|_| can_stay(view.inputs(), self))
        {
            return advance::give_up(cx, view, self, problem).await;
        }
        advance::advance(cx, view, self, decision).await
    }

    async fn before_round(&self, cx: &mut LoopState, view: &View) -> Result<bool, Problem> {
        advance::record_restart(cx, view, self).await
    }

    fn after_step(&self, order: &OrderRecord) -> Option<ActiveOperation> {
        let mut removal = (self.node.0 == order.subject).then(|| self.clone())?;
        removal.drained |= order.step == StepKind::Drain;
        removal.stopped |= order.step == StepKind::StopServing;
        removal.removed |= order.step == StepKind::RemoveMember;
        removal.reset |= [StepKind::Reset, StepKind::DiscardMember].contains(&order.step);
        removal.deleted |= order.step == StepKind::DeleteNode;
        Some(ActiveOperation::Removal(removal))
    }
}
