//! Builds the orders that update a running node.

use super::OrderBuilder;
use crate::engine::state::{ClusterRecord, desired, updates};
use prost::Message;
use quorate_planner::model::{DRAIN_SECONDS, NodeName};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;

impl OrderBuilder<'_> {
    fn update_install(&self, node: &NodeName) -> Option<Install> {
        let markers = &self.desired.node(node)?.markers;
        Some(self.installation(self.record.spec.node(&node.0)?, markers, false))
    }

    pub(super) fn files(&self, node: &NodeName) -> Option<WriteFiles> {
        let node = &self.record.spec.node(&node.0)?.config;
        let files = updates::files(&self.record.spec, node).map(|it| NodeFile {
            path: it.path.clone(),
            mode: it.mode,
        });
        Some(WriteFiles {
            digest: updates::files_digest(self.record, node),
            files: files.collect(),
        })
    }

    pub(super) fn prepare_update(&self, node: &NodeName) -> Option<Action> {
        let (record, update) = (self.record, &self.desired.update);
        Some(Action::PrepareUpdate(PrepareUpdate {
            digest: desired::digest(&(&record.id, record.revision)).0,
            install: Some(self.update_install(node)?),
            from_version: record.update.from_version.clone(),
            // A broken control plane cannot read the budgets, and a forced drain overrides them.
            drains: !update.to_drain.is_empty()
                && !update.uncertain.contains(node)
                && !record.spec.rollout.force_drain,
        }))
    }

    pub(super) fn update_control_plane(&self, node: &NodeName) -> Option<Action> {
        let documents = updates::documents_of(self.record, &self.record.spec.node(&node.0)?.config);
        let documents = documents.filter(|_| !self.desired.update.uncertain.contains(node));
        Some(Action::UpdateControlPlane(UpdateControlPlane {
            install: Some(self.update_install(node)?),
            files: Some(self.files(node)?),
            previous_documents: documents.cloned().unwrap_or_default(),
        }))
    }

    pub(super) fn update_cluster(&self) -> Action {
        let (record, cluster) = (self.record, &self.record.spec.cluster);
        let attempted = record.update.attempted_objects.as_ref();
        let attempted = attempted.filter(|it| **it != cluster.kubeadm_documents);
        let previous = attempted.or(record.uploaded_documents.as_ref());
        let version = record.update.objects_version.as_ref();
        Action::UpdateCluster(UpdateCluster {
            from_version: version.unwrap_or(&cluster.version).clone(),
            previous_documents: previous.unwrap_or(&cluster.kubeadm_documents).clone(),
        })
    }

    pub(super) fn update_node(&self, node: &NodeName) -> Option<Action> {
        let is_worker = !self.desired.node(node)?.control_plane;
        Some(Action::UpdateNode(UpdateNode {
            install: Some(self.update_install(node)?),
            files: self.files(node).filter(|_| is_worker),
        }))
    }

    /// The timeout of a drain, and whether it is forced afterwards. The `rollout` section does not apply to a removal.
    pub(super) fn drain_limits(&self, node: &NodeName) -> (u32, bool) {
        let rollout = &self.record.spec.rollout;
        match self.desired.is_being_removed(node) {
            true => (DRAIN_SECONDS, false),
            false => (rollout.drain_seconds, rollout.force_drain),
        }
    }
}

/// The content of the order's files, which is sent beside it and never stored with it. An order whose files have changed since gets none.
pub fn sealed(record: &ClusterRecord, order: &Order) -> Vec<u8> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other orders have no files")]
    let listed = order.action.as_ref().and_then(|action| match action {
        Action::WriteFiles(it) => Some(it),
        Action::UpdateControlPlane(it) => it.files.as_ref(),
        Action::UpdateNode(it) => it.files.as_ref(),
        _ => None,
    });
    match (listed, &order.node) {
        (Some(listed), Some(node)) if listed.digest == updates::files_digest(record, node) => {
            let files = updates::files(&record.spec, node);
            let files = files.map(|it| (it.path.clone(), it.content.0.clone().into_bytes()));
            let material = JoinMaterial {
                files: files.collect(),
                ..JoinMaterial::default()
            };
            material.encode_to_vec()
        }
        _ => Vec::new(),
    }
}
