//! What the agents have discovered.

use crate::engine::agents::AgentState;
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
        let etcd = self.from.report.as_ref().and_then(|it| it.etcd.as_ref());
        etcd.map_or(&[], |it| &it.members)
    }
}
