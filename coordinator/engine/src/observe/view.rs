//! The snapshot of a cluster that one round of its loop works on.

use crate::agents::AgentStates;
use quorate_planner::model::{DesiredState, Facts, Inputs, Time};
use quorate_state::{
    COORDINATOR, ClusterRecord, MembershipLockRecord, OperationRecord, OrderRecord,
};
use quorate_store::{Key, Revision, Transaction};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// A cluster's stored records.
pub struct StoredView {
    pub record: Arc<ClusterRecord>,
    /// The desired state that is derived from the record.
    pub desired: Arc<DesiredState>,
    /// The record's revision in the store. Operators' requests write the record too.
    pub stored: Revision,
    pub operation: Option<OperationRecord>,
    pub membership_lock: Option<MembershipLockRecord>,
    /// The running orders, by ID.
    pub pending: Arc<BTreeMap<String, Arc<OrderRecord>>>,
    pub now: Time,
}

impl StoredView {
    /// Whether an operation or a membership change is in progress.
    pub fn is_busy(&self) -> bool {
        self.operation.is_some() || self.membership_lock.is_some()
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

    /// Whether an operation is running and has not been cancelled.
    pub fn may_start_steps(&self) -> bool {
        self.operation.is_some() && self.cancelled_by().is_none()
    }
}

/// The stored records together with the observed facts.
pub struct View {
    pub records: StoredView,
    pub agents: AgentStates,
    pub facts: Facts,
}

impl View {
    pub fn inputs(&self) -> Inputs<'_> {
        Inputs::new(&self.facts, &self.desired, self.now)
    }
}

impl Deref for View {
    type Target = StoredView;

    fn deref(&self) -> &StoredView {
        &self.records
    }
}
