//! The state of a repair.

use crate::model::NodeName;
use quorate_proto::v1::RepairKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// The parts that remain. The first is in progress, and is dropped once its nodes are back in service.
    pub parts: Vec<RepairPart>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub put_back: Option<PutBack>,
    /// The operation is an apply, which continues when this repair is complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before_apply: bool,
}

/// The deleted API objects that a control plane has yet to create again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutBack {
    pub via: NodeName,
    pub nodes: Vec<NodeName>,
    pub objects: Vec<String>,
}

impl Repair {
    /// Objects return after the repairs that the API needs, and before a kubelet restarts and registers a bare Node.
    pub fn due_put_back(&self) -> Option<&PutBack> {
        let follows = |part: &RepairPart| part.repair.kind() > RepairKind::RestoreObjects;
        self.put_back
            .as_ref()
            .filter(|_| self.parts.iter().all(follows))
    }
}

/// One repair. If it interrupts a server, each node has a part of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    #[serde(rename = "cure")]
    pub repair: NodeRepair,
    /// Each with the names of its findings.
    pub nodes: BTreeMap<NodeName, Vec<String>>,
    #[serde(rename = "cured")]
    pub repaired: BTreeSet<NodeName>,
}

/// A repair that takes one order on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeRepair {
    /// While the database is `full`, etcd takes no writes, so there are no clients to spare.
    Defragment { full: bool },
    #[serde(untagged)]
    Plain(RepairKind),
}

impl NodeRepair {
    pub fn new(kind: RepairKind, is_etcd_full: bool) -> Self {
        match kind == RepairKind::Defragment {
            true => Self::Defragment { full: is_etcd_full },
            false => Self::Plain(kind),
        }
    }

    pub fn kind(self) -> RepairKind {
        match self {
            Self::Defragment { .. } => RepairKind::Defragment,
            Self::Plain(kind) => kind,
        }
    }
}
