//! Brings along the nodes that were unreachable during a rotation or an update, renews certificates before they expire, and
//! encrypts Secrets once the cluster file asks for it.

use crate::engine::observe::{View, certificates};
use crate::engine::operations::endpoint_rotation::admit;
use crate::engine::operations::{Admission, key_rotation};
use crate::engine::state::{ClusterRecord, OperationKind};
use quorate_planner::model::{ActiveOperation, NodeName, Time};
use quorate_planner::operations::{endpoint_rotation, update};
use quorate_proto::v1::Problem;

/// The delay before a failed operation is started again. Its steps were already tried three times, and certificates have months left.
const BACKOFF_MS: u64 = 60 * 60 * 1_000;

#[derive(Default)]
pub struct DueOperations {
    /// When an operation that the coordinator had started last failed.
    failed_ms: Option<u64>,
}

impl DueOperations {
    pub fn back_off(&mut self, now: Time) {
        self.failed_ms = Some(now.0);
    }

    /// Starts the operation that is due, if the cluster is idle. Returns whether it started one.
    pub async fn start_due(&self, admission: &Admission<'_>, view: &View) -> Result<bool, Problem> {
        let is_recent = |failed_ms| view.now.since(Time(failed_ms)) < BACKOFF_MS;
        if view.is_busy() || self.failed_ms.is_some_and(is_recent) {
            return Ok(false);
        }
        let adoption = view.record.adoption.as_ref();
        let is_new = adoption.is_some_and(|it| it.is_new(view.now));
        let (kind, record) = if endpoint_rotation::needs_repair(&view.facts, &view.desired) {
            let repair = ActiveOperation::EndpointRotation(admit::repair_rotation(&view.record));
            (OperationKind::EndpointRepair, view.record.with(repair))
        } else if let Some(renewal) =
            certificates::due(&view.record, &view.agents, view.now.0).filter(|_| !is_new)
        {
            let renewal = ActiveOperation::Renewal(renewal);
            (OperationKind::CertificatesRenew, view.record.with(renewal))
        } else if let Some(record) = update_returned(view) {
            (OperationKind::NodeUpdate, record)
        } else if let Some(record) = key_rotation::admit::due(admission.shared, view) {
            (OperationKind::CertificatesRotate, record)
        } else {
            return Ok(false);
        };
        admission.start(kind, record, view.stored).await?;
        Ok(true)
    }
}

/// The record that updates the workers that have returned. Each gets one operation: if that fails, the next apply takes over.
fn update_returned(view: &View) -> Option<ClusterRecord> {
    let mut returned = view.record.update.behind.clone();
    returned.retain(|it| update::has_returned(&view.facts, &view.desired, &NodeName(it.clone())));
    if returned.is_empty() {
        return None;
    }
    let mut record = ClusterRecord::clone(&view.record);
    record.update = record.update.restarted();
    record.update.behind.retain(|it| !returned.contains(it));
    (record.update.active, record.update.only) = (true, returned);
    Some(record)
}
