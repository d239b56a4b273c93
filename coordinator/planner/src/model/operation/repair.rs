//! The state of a repair.

use crate::model::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// The parts that remain. The first is in progress, and is dropped once its nodes are back in service.
    pub parts: Vec<RepairPart>,
}

/// One cure. If it interrupts a server, each node has a part of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    pub cure: NodeCure,
    /// Each with the names of its findings.
    pub nodes: BTreeMap<NodeName, Vec<String>>,
    pub cured: BTreeSet<NodeName>,
}

/// The cures that take one order on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeCure {
    RestoreFiles,
    PrepareHost,
    RenewKubeletCertificates,
    StartServices,
    DisarmAlarms,
    /// While the database is `full`, etcd takes no writes, so there are no clients to spare.
    Defragment {
        full: bool,
    },
    RestoreStaticPods,
    RestartKubelet,
    GuardEtcd,
}

impl NodeCure {
    pub fn interrupts_etcd(self) -> bool {
        matches!(self, NodeCure::Defragment { .. } | NodeCure::GuardEtcd)
    }

    pub fn interrupts_server(self) -> bool {
        self.interrupts_etcd() || self == NodeCure::RestoreStaticPods
    }
}

impl RepairPart {
    /// Whether clients have to be sent elsewhere first.
    pub fn has_clients(&self) -> bool {
        self.cure.interrupts_server() && self.cure != NodeCure::Defragment { full: true }
    }
}
