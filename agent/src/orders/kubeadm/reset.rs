//! Removes Kubernetes and the cluster's markers from this node. Its etcd member must already have been removed from the cluster.

use super::cleanup;
use crate::context::{Context, Done, Outcome};
use crate::host::service;
use crate::kubeadm::{encryption, kubelet, ownership};
use crate::state::markers;
use crate::volumes::directories;
use quorate_proto::v1::Reset;

pub async fn run(context: &Context, action: &Reset) -> Done {
    context.say(format!(
        "resetting Kubernetes on this node: {}",
        action.reason
    ));
    // A node that only leaves keeps no key of a cluster that goes on.
    if action.is_forgotten {
        encryption::keep_for_snapshots(&context.paths, &context.cluster()?.id)?;
    }
    cleanup::run(context).await?;
    for root in &action.volume_roots {
        context.say(format!("deleting the volumes in {root}"));
        directories::delete_all(&context.paths, root, &context.cluster()?.id)?;
    }
    // Without its configuration, the kubelet would restart in a loop after the next boot.
    if service::is_enabled(kubelet::UNIT).await == Ok(true) {
        service::disable(kubelet::UNIT).await?;
    }
    // Clear the markers after the cleanup, so that the node still reports its cluster after an interrupted reset.
    markers::update(&context.paths, markers::forget_cluster)?;
    // This follows the markers, because a repeated reset would mistake these files for kubeadm's.
    ownership::restore_displaced(context)?;
    Ok(Outcome::done())
}
