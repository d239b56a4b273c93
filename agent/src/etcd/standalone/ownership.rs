//! Ensures that a node belongs to at most one cluster.

use crate::context::Context;
use crate::state::markers;
use quorate_proto::v1::{Code, Problem};

/// Records that this node belongs to the order's cluster. Call it before writing any file for that cluster.
pub fn claim(context: &Context) -> Result<(), Problem> {
    let wanted = &context.cluster()?.id;
    let present = markers::load(&context.paths)?.cluster_id;
    if present == *wanted {
        return Ok(());
    }
    if !present.is_empty() {
        return Err(Problem::new(
            Code::NodeOccupied,
            format!("this node belongs to cluster {present}"),
        )
        .next("remove it from its cluster first; that resets the node"));
    }
    markers::update(&context.paths, |recorded| {
        recorded.cluster_id.clone_from(wanted)
    })
}

/// Fails unless an earlier order has claimed this node for the cluster.
pub fn require(context: &Context) -> Result<(), Problem> {
    if markers::load(&context.paths)?.cluster_id == context.cluster()?.id {
        return Ok(());
    }
    Err(markers::not_prepared().next("apply the cluster file again to run the missing step"))
}
