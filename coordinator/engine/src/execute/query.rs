//! Runs an order that is not stored, and waits for its result. Such orders read something or carry a secret.

use super::orders;
use crate::shared::Shared;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, OrderResult, OrderStatus, Problem};
use quorate_state::ClusterRecord;

/// Runs `action` on `node` and waits for the result, whatever its status.
pub async fn run(
    shared: &Shared,
    record: &ClusterRecord,
    node: &str,
    seconds: u32,
    action: Action,
) -> Result<OrderResult, Problem> {
    let order = orders::standalone(shared, record, node, seconds, action);
    Ok(shared.query(node, order).await?.result.unwrap_or_default())
}

/// Runs `action` on `node`. A result without success is an error.
pub async fn ask(
    shared: &Shared,
    record: &ClusterRecord,
    node: &str,
    seconds: u32,
    action: Action,
) -> Result<OrderResult, Problem> {
    succeeded(run(shared, record, node, seconds, action).await?)
}

/// Like [`ask`], for an order that the caller has built.
pub async fn send(shared: &Shared, node: &str, order: Order) -> Result<OrderResult, Problem> {
    succeeded(shared.query(node, order).await?.result.unwrap_or_default())
}

/// Turns any status but success into the result's problem.
pub fn succeeded(result: OrderResult) -> Result<OrderResult, Problem> {
    match result.status() == OrderStatus::Succeeded {
        true => Ok(result),
        false => Err(result.problem.unwrap_or_default()),
    }
}
