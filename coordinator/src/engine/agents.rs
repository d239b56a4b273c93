//! The engine's interface to the agents' sessions. It is a trait so that a simulation can replace the network.

pub mod bridge;

use crate::sessions::Share;
use quorate_proto::v1::{CoordinatorMessage, NodeReport, OrderDone, OrderProgress, Problem};
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct AgentState {
    pub node_id: String,
    pub name: String,
    pub connected: bool,
    /// When anything was last heard of it, and when the report came; Unix milliseconds. 0: never by this coordinator.
    pub heard_ms: u64,
    pub reported_ms: u64,
    pub report: Option<Arc<NodeReport>>,
    /// Its clock against ours, as something came from it: what is late looks behind, and nothing looks ahead that is not.
    pub clock_offset_ms: i64,
    pub revoked: bool,
    /// Of its agent; empty while there has been no session.
    pub version: String,
    /// What its agent knows to do, as it said itself ([`quorate_proto::limits::PROTOCOL`]).
    pub protocol: u32,
}

impl AgentState {
    /// Of its machine, as it reports it; empty before it has.
    pub fn architecture(&self) -> &str {
        let host = self.report.as_ref().and_then(|it| it.host.as_ref());
        host.map_or("", |host| host.architecture.as_str())
    }
}

#[tonic::async_trait]
pub trait Agents: Send + Sync + 'static {
    /// Every enrolled node.
    fn all(&self) -> Vec<AgentState>;
    fn get(&self, name: &str) -> Option<AgentState>;
    /// Never waits; an agent that is away or whose queue is full is an error, and the message is sent again later.
    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem>;
    /// Takes this identity back and ends its session, unless that was done before or the name has enrolled anew.
    async fn revoke(&self, who: &str, name: &str, node_id: &str) -> Result<(), Problem>;
}

#[derive(Debug)]
pub enum AgentEvent {
    Connected(String, Share),
    Disconnected(String),
    Reported(String),
    Progress(String, OrderProgress),
    /// With the time when it came, in Unix milliseconds: compared with that of reports.
    Done(String, Box<OrderDone>, u64, Share),
}
