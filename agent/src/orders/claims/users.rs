//! Stops the pods of a held claim.

use crate::context::Context;
use crate::kubernetes::api::Api;
use crate::kubernetes::claims::holds::{Record, is_placeholder};
use crate::kubernetes::claims::objects;
use crate::kubernetes::objects::pods::is_force_deleted;
use crate::kubernetes::types::{Metadata, Object, PersistentVolume, Pod};
use quorate_proto::v1::{Code, Problem};
use serde_json::json;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(250);
/// A pod chooses its own grace period, so only the order's deadline limits the wait. This is the time to report the pod before it.
const DEADLINE_MARGIN: Duration = Duration::from_secs(3);

/// The pods that have a node and may have the claim mounted.
async fn of(api: &mut Api, claim: &Metadata) -> Result<Vec<Pod>, Problem> {
    let path = format!("/api/v1/namespaces/{}/pods", claim.namespace);
    let mut pods: Vec<Pod> = api.list_strictly(&path).await?;
    pods.retain(|pod| may_run(pod) && objects::mounts(pod, &claim.name));
    Ok(pods)
}

fn may_run(pod: &Pod) -> bool {
    !pod.spec.node_name.is_empty() && !pod.has_finished() && !is_force_deleted(pod)
}

pub async fn ensure_replaceable(api: &mut Api, claim: &Metadata) -> Result<(), Problem> {
    let would_be_lost = |pod: &&Pod| {
        let mut owners = pod.metadata.owner_references.iter();
        !owners.any(|owner| owner.controller) && !pod.metadata.is_terminating()
    };
    let pods = of(api, claim).await?;
    let Some(Pod { metadata: pod, .. }) = pods.iter().find(would_be_lost) else {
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
            pod.namespace, pod.name
        )))
}

/// Deletes the pods of a claim whose volume is set aside, and returns them. A pod that gets a node later cannot mount the claim.
///
/// An eviction could be refused for ever, because no replacement becomes ready during the hold.
pub async fn stop(context: &Context, api: &mut Api, record: &Record) -> Result<Vec<Pod>, Problem> {
    let claim = record.claim();
    let pods = of(api, claim).await?;
    if pods.is_empty() {
        return Ok(pods);
    }
    // The pods may be those of a newer claim with the same name, or may have started after a release.
    let live: Object = api
        .get_or_empty(&objects::claim_path(&claim.qualified_name()))
        .await?;
    let volume = api.get::<PersistentVolume>(&record.volume_path()).await?;
    if live.metadata.uid != claim.uid || volume.is_some_and(|it| !is_placeholder(&it)) {
        return Ok(Vec::new());
    }
    for pod in pods.iter().filter(|pod| !pod.metadata.is_terminating()) {
        let options = json!({"preconditions": {"uid": pod.metadata.uid}});
        if api.delete_with_options(&pod.path(), &options).await? {
            context.say(format!("stopping pod {}", pod.metadata.qualified_name()));
        }
    }
    Ok(pods)
}

pub async fn await_end(
    context: &Context,
    api: &mut Api,
    record: &Record,
    pods: &[Pod],
) -> Result<(), Problem> {
    for pod in pods {
        loop {
            let live: Pod = api.get_or_empty(&pod.path()).await?;
            if live.metadata.uid != pod.metadata.uid || !may_run(&live) {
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

fn still_runs(pod: &Pod, claim: &Metadata) -> Problem {
    let name = pod.metadata.qualified_name();
    let node = &pod.spec.node_name;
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
