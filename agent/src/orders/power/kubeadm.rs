//! Stops and starts a Kubernetes node. The kubelet stops before the containers, because it would restart them.

use crate::containerd;
use crate::containerd::containers::{self, Stage};
use crate::context::Context;
use crate::host::service;
use crate::kubeadm::{kubelet, ownership, wait};
use quorate_proto::v1::Problem;

pub async fn stop(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    context.say("stopping the kubelet");
    service::stop_and_disable(kubelet::UNIT).await?;
    if !service::is_active(containerd::UNIT).await? {
        context.say("containerd is not running, so there are no containers to stop");
        return Ok(());
    }
    for stage in Stage::ALL {
        containers::stop(context, stage).await?;
    }
    Ok(())
}

/// The kubelet starts the static pods from their manifests, and all other pods once an API server responds.
pub async fn start(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    context.say("starting the kubelet");
    service::start(containerd::UNIT).await?;
    service::bring_up(kubelet::UNIT).await?;
    wait::kubelet(context).await
}
