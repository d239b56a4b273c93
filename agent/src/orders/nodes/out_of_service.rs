//! Taints a dead node as out of service and force-deletes its pods, and removes the taint again.

use crate::context::{Context, Done, Outcome};
use crate::isolation::record;
use crate::kubeadm::ownership;
use crate::kubernetes::calls::{ATTEMPTS, conflict};
use crate::kubernetes::objects::{nodes, pods};
use crate::kubernetes::prelude::*;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod};
use quorate_proto::v1::{Code, Problem, TaintNode, UntaintNode};
use std::time::{Duration, Instant};

/// By default, the taint eviction controller makes 20 requests a second. It needs three for each pod.
const EVICTION_TIME: Duration = Duration::from_millis(150);
/// The limit on the wait for the taint eviction controller, which may be turned off.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The force-deleted pods would run twice if the node were alive, so its lease is checked both before and after the taint is set. A kubelet
/// that renews its lease after the second check sees the taint and admits none of these pods.
pub async fn taint(context: &Context, order: &TaintNode) -> Done {
    ownership::require(context)?;
    let client = &client::admin(&context.paths)?;
    let objects = nodes::api(client);
    for _ in 0..ATTEMPTS {
        let Some(node) = objects.find(&order.name).await? else {
            context.say(format!("node {} not found", order.name));
            return Ok(Outcome::done());
        };
        verify_unheard(context, &order.name)?;
        verify_still_dead(client, order).await?;
        let Some(patch) = nodes::taint(&node) else {
            return force_delete_pods(context, client, order).await;
        };
        if objects.merge(&order.name, &patch).await?.is_some() {
            verify_still_dead(client, order).await?;
            return force_delete_pods(context, client, order).await;
        }
    }
    Err(conflict(&objects.path(&order.name)))
}

/// This control plane keeps its word as a witness, even if its report was late or an older coordinator has taken over.
fn verify_unheard(context: &Context, name: &str) -> Result<(), Problem> {
    let fence_ms = record::load(&context.paths)?.map_or(0, |policy| policy.fence_ms);
    match record::unheard_ms(&context.paths, name) {
        Some(unheard_ms) if unheard_ms < fence_ms => {
            Err(alive(name, "it has just called this control plane"))
        }
        Some(_) | None => Ok(()),
    }
}

async fn verify_still_dead(client: &Client, order: &TaintNode) -> Result<(), Problem> {
    let because = match nodes::lease_renew_time(client, &order.name).await? {
        Some(renewed) if renewed == order.lease_unix_us => return Ok(()),
        Some(_) => "its kubelet has renewed its lease since the node was declared dead",
        None => "its kubelet no longer has a lease",
    };
    Err(alive(&order.name, because))
}

/// Force-deletes the node's pods as the pod garbage collector would, but without waiting most of a minute for NotReady and then for its
/// next run. Because of the taint, volumes are detached as soon as no pod on the node uses them.
///
/// Whenever the `NoExecute` taints change, Kubernetes queues an eviction of each pod by name, which must not hit a replacement. A pod that
/// was terminating before does not show that its turn has come, so the time for the whole queue has to pass too.
async fn force_delete_pods(context: &Context, client: &Client, order: &TaintNode) -> Done {
    let deadline = Instant::now() + EVICTION_TIMEOUT.min(context.time_left() / 2);
    let taint = nodes::out_of_service();
    let mut freed = 0;
    let mut known_taints = 0;
    let mut evicted_at = Instant::now();
    loop {
        let mut left = pods::of_node(client, &order.name).await?;
        left.retain(|pod| pods::must_force_delete(pod, &taint));
        let node = Api::<Node>::all(client.clone()).find(&order.name).await?;
        let taints = node.iter().flat_map(|it| items(&it.spec().taints));
        let taints = taints.filter(|other| other.effect == taint.effect).count();
        let now = Instant::now();
        if std::mem::replace(&mut known_taints, taints) != taints {
            evicted_at = evicted_at.max(now) + EVICTION_TIME.mul_f64(left.len() as f64);
        }
        let is_evicted = |pod: &Pod| pod.is_terminating() && now >= evicted_at;
        let (due, waiting): (Vec<_>, Vec<_>) = left
            .iter()
            .partition(|pod| !pods::may_reuse_name(pod) || is_evicted(pod) || now >= deadline);
        for pod in due {
            freed += usize::from(force_delete(context, client, pod).await?);
        }
        if waiting.is_empty() {
            context.say(format!("force-deleted {freed} pods on {}", order.name));
            return Ok(Outcome::done());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        verify_still_dead(client, order).await?;
    }
}

async fn force_delete(context: &Context, client: &Client, pod: &Pod) -> Result<bool, Problem> {
    if let Some(patch) = pods::failed_patch(pod, &Timestamp::now().to_string()) {
        let (params, patch) = (PatchParams::default(), Patch::Strategic(patch));
        let marked = pods::beside(client, pod)
            .patch_status(pod.name(), &params, &patch)
            .await;
        // This fails if the pod is gone or was replaced. The deletion handles both cases.
        if let Err(problem) = marked.map_err(client::problem) {
            context.say(format!(
                "cannot update the status of pod {}: {problem}",
                pod.qualified_name()
            ));
        }
    }
    pods::delete_now(client, pod).await
}

pub async fn untaint(context: &Context, order: &UntaintNode) -> Done {
    ownership::require(context)?;
    let objects = nodes::api(&client::admin(&context.paths)?);
    objects
        .update(&order.name, |node| Ok(nodes::untaint(node)))
        .await?;
    Ok(Outcome::done())
}

fn alive(name: &str, because: &str) -> Problem {
    Problem::new(
        Code::NodeAlive,
        format!("refusing to mark node {name} as out of service"),
    )
    .at(name)
    .because(because)
}

#[cfg(test)]
mod tests;
