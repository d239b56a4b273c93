//! Builds and formats the small messages that many modules need.

use crate::v1::{
    AgentMessage, CoordinatorMessage, Endpoint, MemberAddress, OrderDone, OrderResult,
    agent_message, coordinator_message,
};
use std::fmt;

impl Endpoint {
    pub fn new(host: impl Into<String>, port: u32) -> Self {
        let host = host.into();
        Endpoint { host, port }
    }
}

/// `host:port`, with an IPv6 address in brackets.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl MemberAddress {
    /// The value of etcd's `--initial-cluster`.
    pub fn initial_cluster(members: &[Self]) -> String {
        let entry = |member: &Self| format!("{}={}", member.name, member.peer_url);
        Vec::from_iter(members.iter().map(entry)).join(",")
    }
}

impl From<agent_message::Message> for AgentMessage {
    fn from(message: agent_message::Message) -> Self {
        AgentMessage {
            message: Some(message),
        }
    }
}

impl From<coordinator_message::Message> for CoordinatorMessage {
    fn from(message: coordinator_message::Message) -> Self {
        CoordinatorMessage {
            message: Some(message),
        }
    }
}

impl From<OrderResult> for OrderDone {
    fn from(result: OrderResult) -> Self {
        OrderDone {
            result: Some(result),
            ..OrderDone::default()
        }
    }
}
