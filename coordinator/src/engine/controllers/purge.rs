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

/// Between two tries: what refuses it is mostly another operation.
const AGAIN: Duration = Duration::from_secs(60);
/// After it has failed, or somebody has cancelled it: long enough to change the policy in the cluster file, or to bring the machine back.
/// Nothing else begins in the cluster while it is tried.
const AFTER_TRY: Duration = Duration::from_secs(60 * 60);

/// Until when it is not tried, and what was said when it was last refused.
#[derive(Default)]
pub struct Purge {
    until: Option<Instant>,
    said: String,
}

impl Purge {
    pub fn back_off(&mut self) {
        self.until = Some(Instant::now() + AFTER_TRY);
    }

    pub async fn run(
        &mut self,
        admission: &Admission<'_>,
        view: &View,
        node: &NodeName,
    ) -> Result<(), Problem> {
        let late = self.until.is_none_or(|it| Instant::now() >= it);
        if view.operation.is_some() || !late {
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
        self.until = Some(Instant::now() + AGAIN);
        let said = format!(
            "{}: {node} is not removed: {}",
            view.record.name, problem.what
        );
        if said != self.said {
            tracing::warn!(cluster = %view.record.name, %node, %problem, "a dead node is not removed");
            let audit = Transaction::new().audit(COORDINATOR, "node-remove-refused", said.clone());
            admission.shared.commit(audit).await?;
            self.said = said;
        }
        Ok(())
    }
}
