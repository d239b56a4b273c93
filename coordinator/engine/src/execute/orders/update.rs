//! Builds the orders that update a running node.

use super::OrderBuilder;
use quorate_planner::model::{DRAIN_SECONDS, NodeName};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_state::{desired, images, updates};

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
            keep_earlier: self.record.adoption.is_some(),
        })
    }

    pub(super) fn prepare_update(&self, node: &NodeName) -> Option<Action> {
        let record = self.record;
        let update = &self.desired.update;
        Some(Action::PrepareUpdate(PrepareUpdate {
            digest: desired::update_digest(record),
            install: Some(self.update_install(node)?),
            from_version: record.update.from_version.clone(),
            // A broken control plane cannot read the budgets, and a forced drain overrides them.
            drains: !update.to_drain.is_empty()
                && !update.uncertain.contains(node)
                && !record.spec.rollout.force_drain,
            etcd_image: match update.etcd_patch.contains(node) {
                true => images::etcd_patch(&record.spec)?,
                false => String::new(),
            },
        }))
    }

    pub(super) fn update_etcd(&self) -> Option<Action> {
        Some(Action::UpdateControlPlane(UpdateControlPlane {
            etcd_image: images::etcd_patch(&self.record.spec)?,
            ..UpdateControlPlane::default()
        }))
    }

    pub(super) fn update_control_plane(&self, node: &NodeName) -> Option<Action> {
        let documents = updates::documents_of(self.record, &self.record.spec.node(&node.0)?.config);
        let documents = documents.filter(|_| !self.desired.update.uncertain.contains(node));
        Some(Action::UpdateControlPlane(UpdateControlPlane {
            install: Some(self.update_install(node)?),
            files: Some(self.files(node)?),
            previous_documents: documents.cloned().unwrap_or_default(),
            etcd_image: String::new(),
        }))
    }

    pub(super) fn update_cluster(&self) -> Action {
        let record = self.record;
        let cluster = &self.record.spec.cluster;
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
