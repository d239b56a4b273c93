//! Stops the pods of a held claim.

use crate::context::Context;
use crate::kubernetes::claims::holds::{Record, is_placeholder};
use crate::kubernetes::claims::listing::find_claim;
use crate::kubernetes::claims::objects::{self, ClaimRef};
use crate::kubernetes::objects::pods::{self, has_controller, is_force_deleted};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, Problem};

use std::time::Duration;

const POLL: Duration = Duration::from_millis(250);
/// A pod chooses its own grace period, so only the order's deadline limits the wait. This is the time to report the pod before it.
const DEADLINE_MARGIN: Duration = Duration::from_secs(3);

/// The pods that have a node and may have the claim mounted.
async fn of(client: &Client, claim: ClaimRef<'_>) -> Result<Vec<Pod>, Problem> {
    let uses = |pod: &Pod| may_run(pod) && objects::mounts(pod, claim.name);
    pods::of_namespace(client, claim.namespace, uses).await
}

fn may_run(pod: &Pod) -> bool {
    !pod.node_name().is_empty() && !pod.has_finished() && !is_force_deleted(pod)
}

pub async fn ensure_replaceable(client: &Client, claim: ClaimRef<'_>) -> Result<(), Problem> {
    let would_be_lost = |pod: &&Pod| !has_controller(pod) && !pod.is_terminating();
    let pods = of(client, claim).await?;
    let Some(pod) = pods.iter().find(would_be_lost) else {
        return Ok(());
    };
    let what = format!(
        "pod {} uses the claim {}",
        pod.qualified_name(),
        claim.qualified_name()
    );
    Err(Problem::new(Code::VolumeInUse, what)
        .at(claim.qualified_name())
        .because("the pod must stop, and it has no controller that would create it again")
        .next(format!(
            "delete it yourself: kubectl -n {} delete pod {}",
            pod.namespace_name(),
            pod.name()
        )))
}

/// Deletes the pods of a claim whose volume is set aside, and returns them. A pod that gets a node later cannot mount the claim.
///
/// An eviction could be refused for ever, because no replacement becomes ready during the hold.
pub async fn stop(
    context: &Context,
    client: &Client,
    record: &Record,
) -> Result<Vec<Pod>, Problem> {
    let claim = record.claim();
    let pods = of(client, claim).await?;
    if pods.is_empty() {
        return Ok(pods);
    }
    // The pods may be those of a newer claim with the same name, or may have started after a release.
    let live = find_claim(client, claim).await?;
    let volume = record.live_volume(client).await?;
    if live.is_none() || volume.is_some_and(|it| !is_placeholder(&it)) {
        return Ok(Vec::new());
    }
    for pod in pods.iter().filter(|pod| !pod.is_terminating()) {
        if pods::delete(client, pod).await? {
            context.say(format!("stopping pod {}", pod.qualified_name()));
        }
    }
    Ok(pods)
}

pub async fn await_end(
    context: &Context,
    client: &Client,
    record: &Record,
    pods: &[Pod],
) -> Result<(), Problem> {
    for pod in pods {
        loop {
            let live = pods::beside(client, pod).find(pod.name()).await?;
            if live.is_none_or(|live| live.uid_str() != pod.uid_str() || !may_run(&live)) {
                break;
            }
            if context.time_left() < DEADLINE_MARGIN {
                return Err(still_runs(pod, record.claim()));
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

fn still_runs(pod: &Pod, claim: ClaimRef<'_>) -> Problem {
    let name = pod.qualified_name();
    let node = pod.node_name();
    let what = format!(
        "pod {name}, which uses the claim {}, has not stopped",
        claim.qualified_name()
    );
    Problem::new(Code::VolumeInUse, what)
        .at(claim.qualified_name())
        .because(format!(
            "its grace period has not ended, or the kubelet on {node} does not answer"
        ))
        .next(format!(
            "wait for it; if {node} is down, start it or remove it from the cluster"
        ))
}
