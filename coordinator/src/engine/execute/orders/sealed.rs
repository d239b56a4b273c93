//! The secrets of an order, which are sent beside it and never stored with it.

use crate::engine::state::{ClusterRecord, updates};
use crate::spec::access;
use prost::Message;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{JoinMaterial, Order};

/// The content of the order's files, and the proxy and the registries. An order whose files have changed since gets nothing.
pub fn of(record: &ClusterRecord, order: &Order) -> Vec<u8> {
    let (listed, install) = match &order.action {
        Some(Action::WriteFiles(it)) => (Some(it), None),
        Some(Action::Install(it)) => (None, Some(it)),
        Some(Action::PrepareUpdate(it)) => (None, it.install.as_ref()),
        Some(Action::UpdateControlPlane(it)) => (it.files.as_ref(), it.install.as_ref()),
        Some(Action::UpdateNode(it)) => (it.files.as_ref(), it.install.as_ref()),
        _ => (None, None),
    };
    let is_current =
        |node: &&_| listed.is_none_or(|it| it.digest == updates::files_digest(record, node));
    let Some(node) = order.node.as_ref().filter(is_current) else {
        return Vec::new();
    };
    let files = updates::files(&record.spec, node).filter(|_| listed.is_some());
    let access = install
        .filter(|it| it.sealed_access)
        .map(|_| access::for_node(&record.spec, node));
    let material = JoinMaterial {
        files: files
            .map(|it| (it.path.clone(), it.content.0.clone().into_bytes()))
            .collect(),
        access: access.map(Option::unwrap_or_default),
        ..JoinMaterial::default()
    };
    material.encode_to_vec()
}
