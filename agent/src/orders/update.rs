//! Orders that change the version or the settings of a running node.

mod attempt;
mod checks;
pub mod cluster;
mod control_plane;
mod daemon_set;
mod etcd;
mod flags;
mod manifests;
pub mod node;
pub mod node_files;
mod pod_security;
pub mod prepare;

pub use control_plane::restart::{guard_etcd, restart_control_plane, restore_static_pods};
pub use etcd::restart as restart_etcd;

use crate::context::{Context, Distro, Done, malformed};
use quorate_proto::v1::UpdateControlPlane;
use std::time::Duration;

/// How long a rollback waits for a newer minor version of etcd to serve, before it puts the earlier one back.
const ETCD_START: Duration = Duration::from_secs(30);

/// Updates a control plane or a member of a standalone etcd.
pub async fn member(context: &Context, order: &UpdateControlPlane) -> Done {
    if !order.etcd_image.is_empty() {
        return Box::pin(control_plane::etcd_patch::run(context, &order.etcd_image)).await;
    }
    let install = order.install.as_ref();
    let install = install.ok_or_else(|| malformed("the order has nothing to install"))?;
    match context.distro()? {
        Distro::Kubeadm => Box::pin(control_plane::run(context, order, install)).await,
        Distro::Etcd => Box::pin(etcd::run(context, order, install)).await,
    }
}
