//! Implements [`Agents`] with the real sessions of this process.

use super::{AgentEvent, AgentState, Agents, away};
use crate::clock::ms_of;
use quorate_access::auth::Auth;
use quorate_access::sessions::{Event, NodeView, Sessions};
use quorate_proto::coordinators::agent_status;
use quorate_proto::v1::{Code, CoordinatorMessage, LogQuery, LogReply, OrderDone, Problem};
use quorate_store::{Kind, Prefix, Store};
use quorate_system::instruments::INSTRUMENTS;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

pub struct SessionAgents {
    sessions: Arc<Sessions>,
    store: Arc<Store>,
    auth: Arc<Auth>,
}

impl SessionAgents {
    pub fn new(sessions: Arc<Sessions>, store: Arc<Store>, auth: Arc<Auth>) -> Self {
        SessionAgents {
            sessions,
            store,
            auth,
        }
    }

    fn state(&self, name: String, node_id: String) -> AgentState {
        let known = |view: &NodeView| (view.id == node_id).then(|| of_session(view));
        let session = self.sessions.with_view(&name, known).flatten();
        AgentState {
            node_id,
            name,
            ..session.unwrap_or_default()
        }
    }
}

fn of_session(view: &NodeView) -> AgentState {
    AgentState {
        connected: view.connected,
        last_seen_ms: ms_of(view.last_heard),
        reported_ms: view.reported.map(ms_of).unwrap_or_default(),
        report: view.report.clone(),
        clock_offset_ms: view.clock_offset_ms,
        version: view.agent_version.clone(),
        protocol: view.protocol,
        running_orders: Arc::clone(&view.running_orders),
        ..AgentState::default()
    }
}

/// The millisecond after `at`. A report from the same millisecond as a result may have been made before it.
fn after(at: Instant) -> u64 {
    ms_of(at).saturating_add(1)
}

#[tonic::async_trait]
impl Agents for SessionAgents {
    fn all(&self) -> Vec<AgentState> {
        let enrolled = self.store.scan::<String>(&Prefix::all(Kind::NodeName));
        let enrolled = enrolled.unwrap_or_default().into_iter();
        enrolled.map(|(name, id)| self.state(name, id)).collect()
    }

    fn get(&self, name: &str) -> Option<AgentState> {
        let key = quorate_store::Key::node_name(name);
        let id = self.store.read::<String>(&key).ok().flatten()?;
        Some(self.state(name.to_owned(), id))
    }

    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem> {
        self.sessions.send(name, message).map_err(|error| {
            Problem::new(
                Code::AgentAway,
                format!("cannot reach the agent of {name}: {error}"),
            )
            .at(name)
            .because("the machine is down, its agent is stopped, or the network to it is down")
            .next(agent_status(name))
        })
    }

    fn query(&self, name: &str, query: LogQuery) -> Result<oneshot::Receiver<LogReply>, Problem> {
        let sent = self.sessions.query_logs(name, query);
        sent.map_err(|error| away(name, error.to_string()))
    }

    async fn revoke(&self, who: &str, name: &str, node_id: &str) -> Result<(), Problem> {
        if self.get(name).is_none_or(|agent| agent.node_id != node_id) {
            return Ok(());
        }
        let node = self.auth.revoke_node(who, name).await?;
        self.sessions
            .revoke(&node, "this node was removed from its cluster")
            .await;
        Ok(())
    }
}

impl From<Event> for AgentEvent {
    fn from(event: Event) -> Self {
        match event {
            Event::Connected { node, share } => AgentEvent::Connected(node.name, share),
            Event::Disconnected { node, .. } => AgentEvent::Disconnected(node.name),
            Event::Report { node } => AgentEvent::Reported(node.name),
            Event::Progress { node, progress } => AgentEvent::Progress(node.name, progress),
            Event::Done {
                node,
                result,
                sealed,
                report,
                at,
                share,
            } => {
                INSTRUMENTS.order_done(&result.id);
                let done = OrderDone {
                    result: Some(*result),
                    sealed: sealed.0.to_vec(),
                    report,
                };
                AgentEvent::Done(node.name, Box::new(done), after(at), share)
            }
        }
    }
}
