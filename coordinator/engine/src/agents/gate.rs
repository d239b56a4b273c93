//! The one place that keeps an agent of another protocol apart. It gets only frozen messages, and its reports are hidden.
//!
//! The engine thus sees an agent that is connected and has not reported yet. Such a node counts as alive, and all else about it is
//! unknown. Its results pass, so an order that it has journaled ends as usual. Its other orders stay stored until it is upgraded.

use super::{AgentState, Agents};
use quorate_proto::frozen;
use quorate_proto::limits::PROTOCOL;
use quorate_proto::v1::{CoordinatorMessage, LogQuery, LogReply, Problem};
use std::sync::Arc;
use tokio::sync::oneshot;

pub struct Gate(pub Arc<dyn Agents>);

fn without_foreign_report(mut agent: AgentState) -> AgentState {
    if agent.protocol != PROTOCOL {
        agent.foreign_report = agent.report.take();
        agent.reported_ms = 0;
    }
    agent
}

#[tonic::async_trait]
impl Agents for Gate {
    fn all(&self) -> Vec<AgentState> {
        let agents = self.0.all().into_iter();
        agents.map(without_foreign_report).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        self.0.get(name).map(without_foreign_report)
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        if let Some(agent) = self.0.get(name).filter(AgentState::is_other_version)
            && let Some(content) = &message.message
            && !frozen::admits(agent.protocol, content)
        {
            return Err(frozen::other_agent(name, &agent.version));
        }
        self.0.send(name, message)
    }

    fn query(&self, name: &str, query: LogQuery) -> Result<oneshot::Receiver<LogReply>, Problem> {
        match self.0.get(name).filter(AgentState::is_other_version) {
            Some(agent) => Err(frozen::other_agent(name, &agent.version)),
            None => self.0.query(name, query),
        }
    }

    async fn revoke(&self, who: &str, name: &str, node_id: &str) -> Result<(), Problem> {
        self.0.revoke(who, name, node_id).await
    }
}
