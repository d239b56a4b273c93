//! Ends an apply.

use crate::execute::{LoopState, completion};
use crate::observe::{View, components};
use quorate_proto::v1::Problem;
use quorate_state::{ClusterRecord, OperationKind, OperationState, pending_settings};

/// Ends the running operation because the cluster matches its desired state.
pub async fn settled(cx: &mut LoopState, view: &View) -> Result<(), Problem> {
    let Some(mut operation) = completion::ended(cx, view, OperationState::Done) else {
        return Ok(());
    };
    let mut record = ClusterRecord::clone(&view.record);
    record.restore = None;
    // A replacement and a recovery end here too, once their new members have joined.
    if operation.kind == OperationKind::Apply {
        record.endpoint.balancer_unverified = false;
        record.endpoint.switching_nodes = false;
        let lines = components::lines(&record, &view.agents, view.now);
        operation.pending_settings = pending_settings::abridged(&record, &view.facts, &lines);
    }
    completion::store(cx, view, record, operation).await
}
