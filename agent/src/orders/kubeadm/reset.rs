//! Takes this node out of its cluster on its own side. Its etcd member must be gone from the cluster already.

use super::cleanup;
use crate::context::{Context, Done, Outcome};
use crate::host::service;
use crate::kubeadm::{kubelet, ownership};
use crate::state::markers;
use quorate_proto::v1::Reset;

pub async fn run(context: &Context, action: &Reset) -> Done {
    context.say(format!(
        "taking this node's Kubernetes back: {}",
        action.reason
    ));
    cleanup::take_back(context).await?;
    // Without its configuration, the kubelet would restart in a loop after the next boot.
    if service::property(kubelet::UNIT, "UnitFileState")
        .await
        .is_ok_and(|state| state == "enabled")
    {
        service::disable(kubelet::UNIT).await?;
    }
    // Last, so that a reset that was cut short is still seen as a node with a cluster on it.
    markers::update(&context.paths, markers::forget_cluster)?;
    // After the marks: a repeated reset would take these files for kubeadm's.
    ownership::restore_displaced(context)?;
    Ok(Outcome::done())
}
