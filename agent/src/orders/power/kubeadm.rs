//! A node of Kubernetes: first the kubelet, which would start anew what ends, then its containers.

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
    if service::active_state(containerd::UNIT).await? != "active" {
        context.say("containerd does not run, and so nothing else does");
        return Ok(());
    }
    for stage in Stage::ALL {
        containers::end(context, stage).await?;
    }
    Ok(())
}

/// The kubelet starts what is to run here: a control plane's own pods from its manifests, all others once an API server answers.
pub async fn start(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    context.say("starting the kubelet");
    service::start(containerd::UNIT).await?;
    service::enable(kubelet::UNIT).await?;
    service::reset_failed(kubelet::UNIT).await?;
    service::start(kubelet::UNIT).await?;
    wait::kubelet(context).await
}
