//! Asks an agent for something that it only reads. A query is no order, so nobody stores it, and it does not wait for orders.

use super::{Agents, away};
use quorate_proto::v1::{LogQuery, LogReply, Problem};
use std::time::Duration;

/// A problem in the reply is returned as the error.
pub async fn ask(
    agents: &dyn Agents,
    node: &str,
    query: LogQuery,
    limit: Duration,
) -> Result<LogReply, Problem> {
    let reply = agents.query(node, query)?;
    let mut reply = match tokio::time::timeout(limit, reply).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(_)) => return Err(away(node, "the node disconnected")),
        Err(_) => {
            let seconds = limit.as_secs();
            return Err(away(node, format!("it did not answer within {seconds} s")));
        }
    };
    let Some(mut problem) = reply.problem.take() else {
        return Ok(reply);
    };
    problem.insert_node_name(node);
    Err(problem.at(node))
}
