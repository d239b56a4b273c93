//! Ends an adoption.

use crate::engine::execute::{LoopState, completion};
use crate::engine::observe::View;
use crate::engine::state::{ClusterRecord, OperationKind};
use quorate_planner::model::{DesiredNode, NodeName};
use quorate_proto::v1::Problem;

/// Unlike an apply, it does not wait for the cluster to be healthy. Returns whether it has ended.
pub async fn end_if_complete(cx: &mut LoopState, view: &View) -> Result<bool, Problem> {
    let is_connected = |name: &NodeName| view.agents.get(&name.0).is_some_and(|it| it.connected);
    let is_done = |node: &DesiredNode| {
        let has_reported = view.facts.node(&node.name).markers.known().is_some();
        !is_connected(&node.name) || (has_reported && !view.facts.unadopted.contains(&node.name))
    };
    let is_adoption = view
        .operation
        .as_ref()
        .is_some_and(|it| it.kind == OperationKind::Adopt);
    let is_complete =
        is_adoption && view.may_start_steps() && view.desired.nodes.iter().all(is_done);
    if is_complete {
        completion::succeed(cx, view, ClusterRecord::clone(&view.record)).await?;
    }
    Ok(is_complete)
}
