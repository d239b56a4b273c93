//! What the agents have discovered.

use crate::agents::AgentState;
use quorate_proto::v1::{DiscoveredCluster, DiscoveredNode, EtcdMember, NodeConfig, Problem};
use std::collections::BTreeMap;

pub struct Found {
    pub cluster: DiscoveredCluster,
    /// The control plane that has described the cluster.
    pub from: AgentState,
    /// The machines that were asked, by the names of their agents.
    pub machines: BTreeMap<String, Machine>,
}

pub struct Machine {
    pub agent: AgentState,
    pub answer: Result<DiscoveredNode, Problem>,
}

impl Found {
    /// The Node object with this name.
    pub fn listed(&self, name: &str) -> Option<&NodeConfig> {
        self.cluster.nodes.iter().find(|it| it.name == name)
    }

    /// Whether there is such a Node object, or the Node objects cannot be read.
    pub fn may_list(&self, name: &str) -> bool {
        self.listed(name).is_some() || self.cluster.api_problem.is_some()
    }

    /// Whether the machine has answered that it is the cluster's node of this name, and the cluster does not contradict that.
    pub fn is_node(&self, name: &str) -> bool {
        let answer = self
            .answer(name)
            .filter(|it| it.ca_hash == self.cluster.ca_hash);
        // A machine whose Node was deleted has left the cluster.
        answer
            .and_then(|it| it.node.as_ref())
            .is_some_and(|it| it.name == name && self.may_list(name))
    }

    /// What is known of a machine before it has answered.
    pub fn assumed(&self, agent: &AgentState) -> NodeConfig {
        self.listed(&agent.name)
            .cloned()
            .unwrap_or_else(|| NodeConfig {
                name: agent.name.clone(),
                address: agent
                    .host()
                    .and_then(|it| it.addresses.first().cloned())
                    .unwrap_or_default(),
                ..NodeConfig::default()
            })
    }

    pub fn answer(&self, name: &str) -> Option<&DiscoveredNode> {
        self.machines.get(name)?.answer.as_ref().ok()
    }

    /// Empty if etcd does not answer.
    pub fn members(&self) -> &[EtcdMember] {
        let etcd = self.from.etcd();
        etcd.map_or(&[], |it| &it.members)
    }
}
