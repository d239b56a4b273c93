//! The state of a reboot, a patch, a drain or an uncordon.

use crate::model::{NodeName, Time};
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
    /// The end of the maintenance window. No further node goes down after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Maintenance {
    Reboot,
    Drain,
    Uncordon,
    /// Only releases up to 0.5.0 have stored this.
    UpgradeAgent,
    Patch,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintainedNode {
    pub name: NodeName,
    /// The boot at the time of the request, or of the patch. The node has rebooted once it reports another.
    pub boot_id: String,
    /// The last step that has succeeded.
    pub stage: MaintenanceStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MaintenanceStage {
    Pending,
    Downloaded,
    Drained,
    Patched,
    Rebooting,
    Uncordoned,
    /// Only releases up to 0.5.0 have stored this.
    AgentInstalled,
}

impl Maintenance {
    pub fn may_reboot(self) -> bool {
        matches!(self, Maintenance::Reboot | Maintenance::Patch)
    }
}

/// What the last step of a patch has left to do on its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PendingPatch {
    #[default]
    Nothing,
    Updates,
    Reboot,
}

impl NodeMaintenance {
    /// A maintenance without overrides and without a window.
    pub fn new(action: Maintenance, batches: Vec<Vec<MaintainedNode>>) -> Self {
        NodeMaintenance {
            action,
            batches,
            accept_downtime: false,
            without_storage: false,
            until: None,
        }
    }

    pub fn is_window_over(&self, now: Time) -> bool {
        self.until.is_some_and(|it| now >= it)
    }

    /// Whether the node has been drained for a reboot or a patch, or reboots, and has not been put back yet.
    pub fn is_away(&self, name: &NodeName) -> bool {
        let away = MaintenanceStage::Drained..MaintenanceStage::Uncordoned;
        self.action.may_reboot()
            && self
                .node(name)
                .is_some_and(|node| away.contains(&node.stage))
    }

    pub fn current(&self) -> &[MaintainedNode] {
        self.batches.first().map_or(&[], Vec::as_slice)
    }

    pub fn node(&self, name: &NodeName) -> Option<&MaintainedNode> {
        self.current().iter().find(|it| it.name == *name)
    }
}

/// The nodes that an operation has cordoned when it fails or is cancelled.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LeftCordons {
    /// The coordinator uncordons these.
    pub lifted: Vec<NodeName>,
    /// These stay cordoned until an operator uncordons them.
    pub kept: Vec<NodeName>,
}
