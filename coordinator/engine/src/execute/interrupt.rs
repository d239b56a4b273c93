//! Asks agents to end orders early: those of a cancelled operation, and those that use a `kubernetes.config` or `nodeLocal` that has
//! since been replaced.

use crate::observe::View;
use crate::shared::Shared;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{CancelOrder, coordinator_message};
use quorate_state::OrderRecord;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Interrupts {
    /// The last operation that was seen to be cancelled.
    operation: String,
    /// The orders that were running at that moment. Later ones complete a membership change, and run to their end.
    cancelled: BTreeSet<String>,
    /// The orders whose agents have been asked.
    pub sent: BTreeSet<String>,
}

pub fn is_cancellable(pending: &OrderRecord) -> bool {
    let action = pending.order.action.as_ref();
    action.is_some_and(Action::is_cancellable)
}

impl Interrupts {
    pub fn send(&mut self, shared: &Shared, view: &View) {
        if let Some(operation) = &view.operation
            && operation.cancelled_by.is_some()
            && self.operation != operation.id
        {
            self.operation.clone_from(&operation.id);
            self.cancelled.extend(view.pending.keys().cloned());
        }
        self.cancelled.retain(|id| view.pending.contains_key(id));
        self.sent.retain(|id| view.pending.contains_key(id));
        for (id, pending) in view.pending.iter() {
            let unwanted = self.cancelled.contains(id) || is_outdated(view, pending);
            if !unwanted || !is_cancellable(pending) || self.sent.contains(id) {
                continue;
            }
            let cancel = coordinator_message::Message::Cancel(CancelOrder { id: id.clone() });
            if shared.send(&pending.on, cancel).is_ok() {
                self.sent.insert(id.clone());
            }
        }
    }
}

fn is_outdated(view: &View, pending: &OrderRecord) -> bool {
    let configures = pending.step.properties().uses_kubeadm_config;
    let current = &view.record.spec.cluster.kubeadm_documents;
    let ordered = pending.order.cluster.as_ref();
    let awaits_pods = matches!(pending.order.action, Some(Action::ApplyManifests(_)));
    ordered.is_some_and(|ordered| {
        (configures && &ordered.kubeadm_documents != current)
            || (awaits_pods && ordered.node_local != view.record.spec.cluster.node_local)
    })
}
