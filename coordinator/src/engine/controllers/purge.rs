//! Removes a node that has been dead for long enough, with the same checks as `quorate node remove NAME --dead`.

use crate::engine::observe::View;
use crate::engine::operations::Admission;
use crate::engine::operations::removal::admit;
use crate::engine::state::COORDINATOR;
use crate::store::Transaction;
use quorate_planner::model::NodeName;
use quorate_proto::v1::{Problem, RemovalRequest};
use std::time::Duration;
use tokio::time::Instant;

/// The delay after a refusal, which is usually caused by another operation.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(60);
/// The delay after a failed or cancelled removal. It gives an operator time to change the policy or to bring the machine back, because no
/// other operation can start during a removal.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(60 * 60);

/// The time of the next attempt, and the last refusal that was logged.
#[derive(Default)]
pub struct Purge {
    not_before: Option<Instant>,
    last_refusal: String,
}

impl Purge {
    pub fn back_off(&mut self) {
        self.not_before = Some(Instant::now() + RETRY_AFTER_FAILURE);
    }

    pub async fn run(
        &mut self,
        admission: &Admission<'_>,
        view: &View,
        node: &NodeName,
    ) -> Result<(), Problem> {
        let is_due = self.not_before.is_none_or(|it| Instant::now() >= it);
        if view.operation.is_some() || !is_due {
            return Ok(());
        }
        let request = RemovalRequest {
            node: node.0.clone(),
            dead: true,
            ..RemovalRequest::default()
        };
        let Err(problem) = admit::begin(admission, &request).await else {
            *self = Purge::default();
            return Ok(());
        };
        self.not_before = Some(Instant::now() + RETRY_AFTER_REFUSAL);
        let refusal = format!(
            "{}: {node} was not removed: {}",
            view.record.name, problem.what
        );
        if refusal != self.last_refusal {
            tracing::warn!(cluster = %view.record.name, %node, %problem, "the removal of a dead node was refused");
            let audit =
                Transaction::new().audit(COORDINATOR, "node-remove-refused", refusal.clone());
            admission.shared.commit(audit).await?;
            self.last_refusal = refusal;
        }
        Ok(())
    }
}
