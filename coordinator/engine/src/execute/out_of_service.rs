//! Records when a dead node is taken out of service and when it returns.

use crate::observe::View;
use quorate_planner::model::{NodeName, OutOfService};
use quorate_state::{COORDINATOR, ClusterRecord};
use quorate_store::Transaction;

/// Stored together with the taint order, so that the taint is removed when the node returns, whatever the order's result.
pub fn record_tainted(view: &View, node: &NodeName) -> Transaction {
    let mut record = ClusterRecord::clone(&view.record);
    let lease = view.facts.node(node).liveness.lease.known().copied();
    let lease_us = lease.unwrap_or_default().renewed_us;
    let since = view.now;
    let out = record.out_of_service.entry(node.0.clone());
    out.or_insert(OutOfService { since, lease_us }).lease_us = lease_us;
    view.update(&record).audit(
        COORDINATOR,
        "node-out-of-service",
        format!("{}: {node} is dead", record.name),
    )
}

/// Records that the taint was removed.
pub fn record_untainted(
    record: &mut ClusterRecord,
    node: &str,
    transaction: Transaction,
) -> Transaction {
    record.out_of_service.remove(node);
    let detail = format!("{}: {node} is back", record.name);
    transaction.audit(COORDINATOR, "node-in-service", detail)
}
