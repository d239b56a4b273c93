//! The state of a reboot, a drain, an uncordon or an upgrade of agents.

use crate::model::NodeName;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMaintenance {
    pub action: Maintenance,
    /// The batches that remain. The first is in progress, and is dropped once all of its nodes are back in service.
    pub batches: Vec<Vec<MaintainedNode>>,
    /// The operator accepts that clients lose access while a node reboots.
    pub accept_downtime: bool,
    /// The operator has overridden the storage check.
    pub without_storage: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Maintenance {
    Reboot,
    Drain,
    Uncordon,
    UpgradeAgent,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintainedNode {
    pub name: NodeName,
    /// The boot at the time of the request. The node has rebooted once it reports another.
    pub boot_id: String,
    /// The version of the package that its agent is upgraded to.
    #[serde(default)]
    pub agent_package: String,
    /// The last step that has succeeded.
    pub stage: MaintenanceStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MaintenanceStage {
    Pending,
    Drained,
    Rebooting,
    Uncordoned,
    AgentInstalled,
}

impl NodeMaintenance {
    pub fn current(&self) -> &[MaintainedNode] {
        self.batches.first().map_or(&[], Vec::as_slice)
    }

    pub fn node(&self, name: &NodeName) -> Option<&MaintainedNode> {
        self.current().iter().find(|it| it.name == *name)
    }
}
