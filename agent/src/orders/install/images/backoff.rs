//! A container that crashed because of a broken image waits up to five minutes for its next start. The kubelet keeps that delay in
//! memory, so restarting it starts the container from the corrected image at once. Running containers keep running.

use crate::containerd::ctr;
use crate::context::Context;
use crate::host::service;
use crate::kubeadm::kubelet;
use crate::kubeadm::pod_readiness::ReadyPods;
use crate::state::markers;
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// Wait for the restart, or the next step would still see the crash. The wait is bounded because a completed container never restarts.
const STARTS_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_secs(1);

/// `replaced`: the tags that now have other content.
pub async fn reset(context: &Context, replaced: &[&str]) -> Result<(), Problem> {
    if replaced.is_empty() || !service::is_active(kubelet::UNIT).await? {
        return Ok(());
    }
    let joined = markers::has_joined(&markers::load(&context.paths)?);
    if joined && !any_stopped(replaced).await? {
        return Ok(());
    }
    // All nodes import at once, so all replicas of another application could be unready at once.
    if joined && !ReadyPods::find(context).await.is_empty() {
        context.say("crashed containers start from the new images within five minutes");
        return Ok(());
    }
    context.say("restarting the kubelet, so that crashed containers start from the new images");
    service::restart(kubelet::UNIT).await?;
    let deadline = Instant::now() + STARTS_WITHIN;
    while any_stopped(replaced).await? && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Whether one of these images has containers, none of which is running.
async fn any_stopped(images: &[&str]) -> Result<bool, Problem> {
    let tasks = ctr(&["tasks", "ls"]).ok().await?.stdout;
    let runs = |id: &str| {
        let mut rows = tasks.lines();
        rows.any(|row| row.starts_with(id) && row.contains("RUNNING"))
    };
    for image in images {
        let filter = format!("image=={image:?}");
        let ids = ctr(&["containers", "ls", "--quiet", &filter]).ok().await?;
        if !ids.stdout.trim().is_empty() && !ids.stdout.split_whitespace().any(runs) {
            return Ok(true);
        }
    }
    Ok(false)
}
