//! The engine's interface to the agents' sessions. It is a trait so that a simulation can replace the network.

pub mod bridge;
pub mod gate;
pub mod query;

use quorate_access::sessions::Share;
use quorate_artifacts::Platform;
use quorate_proto::coordinators::agent_status;
use quorate_proto::limits::{AGENT_PACKAGE, PROTOCOL};
use quorate_proto::v1::{
    Code, CoordinatorMessage, EtcdView, HostFacts, KubeView, LogQuery, LogReply, Markers,
    NodeReport, OrderDone, OrderProgress, Problem,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The agents of a cluster, by the names of their nodes.
pub type AgentStates = BTreeMap<String, AgentState>;

#[derive(Clone, Debug, Default)]
pub struct AgentState {
    pub node_id: String,
    pub name: String,
    pub connected: bool,
    /// When its last message and its last report arrived, in Unix milliseconds. 0 if this coordinator has received none.
    pub last_seen_ms: u64,
    pub reported_ms: u64,
    /// It is `None` if the agent has another protocol.
    pub report: Option<Arc<NodeReport>>,
    /// The report of an agent with another protocol. Only [`AgentState::installed`] reads it.
    pub foreign_report: Option<Arc<NodeReport>>,
    /// The node's clock minus ours, measured when a message arrived. Latency can make a clock seem behind, but never ahead.
    pub clock_offset_ms: i64,
    /// The agent's version. Empty until it has connected.
    pub version: String,
    /// The protocol version that the agent announced ([`quorate_proto::limits::PROTOCOL`]).
    pub protocol: u32,
    /// The IDs of the orders that it was running when its session began.
    pub running_orders: Arc<[String]>,
}

/// What the frozen fields of a report say about an agent of any protocol.
pub struct Installed<'a> {
    /// The version of the package from which the agent was started, or else its own.
    pub version: &'a str,
    pub architecture: &'a str,
    pub packages_marker: &'a str,
}

impl AgentState {
    pub fn is_other_version(&self) -> bool {
        self.connected && self.protocol != PROTOCOL
    }

    pub fn host(&self) -> Option<&HostFacts> {
        self.report.as_ref()?.host.as_ref()
    }

    pub fn kube(&self) -> Option<&KubeView> {
        self.report.as_ref()?.kube.as_ref()
    }

    pub fn etcd(&self) -> Option<&EtcdView> {
        self.report.as_ref()?.etcd.as_ref()
    }

    pub fn markers(&self) -> Option<&Markers> {
        self.report.as_ref()?.markers.as_ref()
    }

    /// Empty until the first report.
    pub fn platform(&self) -> Platform {
        self.host().map(Platform::of).unwrap_or_default()
    }

    /// `None` until the first report of the agent's last session.
    pub fn installed(&self) -> Option<Installed<'_>> {
        let report = self.report.as_ref().or(self.foreign_report.as_ref())?;
        let host = report.host.as_ref()?;
        Some(Installed {
            version: host.versions.get(AGENT_PACKAGE).unwrap_or(&self.version),
            architecture: &host.architecture,
            packages_marker: &report.markers.as_ref()?.packages,
        })
    }
}

#[tonic::async_trait]
pub trait Agents: Send + Sync + 'static {
    /// Every enrolled node that is not revoked.
    fn all(&self) -> Vec<AgentState>;
    fn get(&self, name: &str) -> Option<AgentState>;
    /// Never blocks. Fails if the agent is disconnected or its queue is full, and the caller then retries later.
    fn send(&self, name: &str, message: CoordinatorMessage) -> Result<(), Problem>;
    /// Sends a query. The receiver fails if the session ends before the reply. Modelled agents answer none.
    fn query(&self, name: &str, _query: LogQuery) -> Result<oneshot::Receiver<LogReply>, Problem> {
        Err(away(name, "it answers no queries"))
    }
    /// Revokes this identity and ends its session, unless it is already revoked or the name was enrolled again.
    async fn revoke(&self, who: &str, name: &str, node_id: &str) -> Result<(), Problem>;
}

fn away(node: &str, cause: impl Into<String>) -> Problem {
    Problem::new(Code::AgentAway, format!("cannot reach the agent of {node}"))
        .because(cause)
        .next(format!(
            "check that the machine is up; then, {}",
            agent_status(node)
        ))
}

#[derive(Debug)]
pub enum AgentEvent {
    Connected(String, Share),
    Disconnected(String),
    Reported(String),
    Progress(String, OrderProgress),
    /// Includes the time of arrival in Unix milliseconds, for comparison with reports.
    Done(String, Box<OrderDone>, u64, Share),
}
