//! The snapshot of a cluster that one round of its loop works on.

use crate::engine::agents::AgentState;
use crate::engine::state::{COORDINATOR, ClusterRecord, OperationRecord, OrderRecord, SlotRecord};
use crate::store::{Key, Revision, Transaction};
use quorate_planner::model::{Facts, Intent, Time};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// What is durable of a cluster.
pub struct StoredView {
    pub record: Arc<ClusterRecord>,
    /// The record's, resolved.
    pub intent: Arc<Intent>,
    /// The record's revision in the store: operators write it too.
    pub stored: Revision,
    pub operation: Option<OperationRecord>,
    pub slot: Option<SlotRecord>,
    /// Orders under way, by their ids.
    pub pending: Arc<BTreeMap<String, Arc<OrderRecord>>>,
    pub now: Time,
}

impl StoredView {
    /// Whether an operation or a membership change is in progress.
    pub fn at_work(&self) -> bool {
        self.operation.is_some() || self.slot.is_some()
    }

    /// The caller to whom the audit log attributes a change.
    pub fn ordered_by(&self) -> &str {
        self.operation
            .as_ref()
            .map_or(COORDINATOR, |it| &it.ordered_by)
    }

    /// A transaction that fails if the cluster's record has changed since it was read.
    pub fn if_unchanged(&self) -> Transaction {
        Transaction::new().unchanged(Key::cluster(&self.record.name), self.stored)
    }

    /// A transaction that replaces the cluster's record, unless it has changed since it was read.
    pub fn update(&self, record: &ClusterRecord) -> Transaction {
        self.if_unchanged().put(Key::cluster(&record.name), record)
    }

    pub fn cancelled_by(&self) -> Option<&str> {
        self.operation.as_ref()?.cancelled_by.as_deref()
    }

    /// Whether there is an operation of which steps may begin.
    pub fn may_start_steps(&self) -> bool {
        self.operation.is_some() && self.cancelled_by().is_none()
    }
}

/// That, and what was observed.
pub struct View {
    pub durable: StoredView,
    pub agents: BTreeMap<String, AgentState>,
    pub facts: Facts,
}

impl Deref for View {
    type Target = StoredView;

    fn deref(&self) -> &StoredView {
        &self.durable
    }
}
