//! Asks agents to end orders early: those of a cancelled operation, and those that set a node up with a `kubernetes.config` that has
//! been replaced since.

use super::cluster::ClusterLoop;
use super::records::OrderRecord;
use super::view::View;
use quorate_planner::step::StepKind;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{CancelOrder, CoordinatorMessage, coordinator_message};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Interrupts {
    /// The last operation that was seen to be cancelled.
    operation: String,
    /// The orders that were running at that moment. Later ones complete a membership change, and run to their end.
    cancelled: BTreeSet<String>,
    /// The orders whose agents have been asked.
    pub sent: BTreeSet<String>,
}

pub(super) fn is_cancellable(pending: &OrderRecord) -> bool {
    let action = pending.order.action.as_ref();
    action.is_some_and(Action::is_cancellable)
}

impl ClusterLoop {
    pub(super) fn interrupt_orders(&mut self, view: &View) {
        let state = &mut self.interrupts;
        if view.cancelled_by().is_some() && state.operation != self.operation {
            state.operation.clone_from(&self.operation);
            state.cancelled.extend(view.pending.keys().cloned());
        }
        state.cancelled.retain(|id| view.pending.contains_key(id));
        state.sent.retain(|id| view.pending.contains_key(id));
        for (id, pending) in view.pending.iter() {
            let unwanted = state.cancelled.contains(id) || is_outdated(view, pending);
            if !unwanted || !is_cancellable(pending) || state.sent.contains(id) {
                continue;
            }
            let cancel = coordinator_message::Message::Cancel(CancelOrder { id: id.clone() });
            let message = CoordinatorMessage {
                message: Some(cancel),
            };
            if self.shared.agents.send(&pending.on, message).is_ok() {
                state.sent.insert(id.clone());
            }
        }
    }
}

fn is_outdated(view: &View, pending: &OrderRecord) -> bool {
    let configures = matches!(
        pending.step,
        StepKind::Found | StepKind::Prepare | StepKind::Finish | StepKind::JoinWorker
    );
    let current = &view.record.spec.cluster.kubeadm_documents;
    let ordered = pending.order.cluster.as_ref();
    configures && ordered.is_some_and(|it| &it.kubeadm_documents != current)
}
