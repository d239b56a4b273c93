//! Runs an order that is not stored, and waits for its result. Such orders read something or carry a secret.

use super::orders;
use crate::shared::Shared;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    CancelOrder, Code, Order, OrderResult, OrderStatus, Problem, coordinator_message,
};
use quorate_state::ClusterRecord;
use std::time::Duration;

/// A long order is given up when its agent has been away for this many checks in a row, which outlasts a restart.
const MAX_ABSENCES: u32 = 4;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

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

/// Like [`send`], for an order that may take hours. It fails soon after the node has gone, and the order is cancelled when no caller waits
/// for it any more.
pub async fn lasting(shared: &Shared, node: &str, order: Order) -> Result<OrderResult, Problem> {
    let mut unanswered = Unanswered {
        shared,
        node,
        id: Some(order.id.clone()),
    };
    let follow = async {
        let mut absences = 0;
        while absences < MAX_ABSENCES {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // The first delivery may have been lost with a session. The agent knows a repeated one by its ID.
            absences = shared
                .deliver(node, order.clone(), Vec::new())
                .map_or(absences + 1, |()| 0);
        }
    };
    tokio::select! {
        biased;
        answer = send(shared, node, order.clone()) => {
            unanswered.id = None;
            answer.map_err(|problem| match problem.r#where.is_empty() {
                true => problem.at(node),
                false => problem,
            })
        }
        () = follow => Err(Problem::new(Code::AgentAway, format!("the agent on {node} has disconnected"))
            .at(node)
            .next("quorate node list")),
    }
}

/// Cancels an order when it is dropped.
struct Unanswered<'a> {
    shared: &'a Shared,
    node: &'a str,
    id: Option<String>,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id.take() {
            // The order's own timeout ends it on a node that cannot be told.
            let _ = self.shared.send(
                self.node,
                coordinator_message::Message::Cancel(CancelOrder { id }),
            );
        }
    }
}

/// Turns any status but success into the result's problem.
pub fn succeeded(result: OrderResult) -> Result<OrderResult, Problem> {
    match result.status() == OrderStatus::Succeeded {
        true => Ok(result),
        false => Err(result.problem.unwrap_or_default()),
    }
}
