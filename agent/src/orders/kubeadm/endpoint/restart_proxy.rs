//! Recreates kube-proxy's pods on some nodes, because it reads its kubeconfig only at startup. An annotation in the pod template
//! records the endpoint.

use super::required;
use crate::context::{Context, Done, Outcome};
use crate::kubeadm::ownership;
use crate::kubeadm::wait::{ready_if, until};
use crate::kubernetes::endpoint::format_host_port;
use crate::kubernetes::objects::in_system;
use crate::kubernetes::objects::kube_proxy::{
    self, NAME, endpoint_of, is_observed, template_endpoint,
};
use crate::kubernetes::objects::pods::{self, BriefPod};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use quorate_proto::v1::{Problem, RestartKubeProxy};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;

/// The DaemonSet controller observes a new template almost at once, unless the controller manager has no leader.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(context: &Context, order: &RestartKubeProxy) -> Done {
    ownership::require(context)?;
    let wanted = format_host_port(&required(order.endpoint.as_ref())?);
    let client = &client::admin(&context.paths)?;
    let daemon_sets = in_system::<DaemonSet>(client);
    let Some(present) = daemon_sets.find(NAME).await? else {
        context.say("this cluster has no kube-proxy");
        return Ok(Outcome::done());
    };
    if template_endpoint(&present) != Some(&wanted) {
        let patch = kube_proxy::template_patch(&wanted);
        daemon_sets.merge(NAME, &patch).await?;
    }
    template_observed(context, &daemon_sets, &wanted).await?;
    let stale_nodes = match order.stale_nodes.is_empty() {
        true => BTreeSet::new(),
        false => pods_on(
            &in_system(client).list_all(&kube_proxy::pods()).await?,
            &order.stale_nodes,
        ),
    };
    let wanted = DesiredPods {
        endpoint: wanted,
        stale_pods: stale_nodes,
    };
    wait_until_replaced(context, client, &wanted, &order.nodes).await?;
    Ok(Outcome::done())
}

/// Distinguishes new pods from old ones.
struct DesiredPods {
    endpoint: String,
    /// Pods whose annotation names the endpoint, but whose container has since restarted and read another address. They are tracked by
    /// name, because any replacement is up to date.
    stale_pods: BTreeSet<String>,
}

impl DesiredPods {
    fn matches(&self, pod: &BriefPod) -> bool {
        endpoint_of(pod) == self.endpoint && !self.stale_pods.contains(pod.name())
    }
}

/// The names of the pods on these nodes.
fn pods_on(pods: &[BriefPod], nodes: &[String]) -> BTreeSet<String> {
    let there = pods
        .iter()
        .filter(|pod| nodes.iter().any(|node| node == pod.node_name()));
    there.map(|pod| pod.name_any()).collect()
}

/// Waits until the controller has observed the new template. Before that, it would create pods from the old one.
async fn template_observed(
    context: &Context,
    daemon_sets: &Api<DaemonSet>,
    wanted: &str,
) -> Result<(), Problem> {
    until(
        context,
        "the kube-proxy DaemonSet to be updated",
        OBSERVE_TIMEOUT,
        async || {
            let present = daemon_sets.find_cached(NAME).await?;
            let is_observed = present.is_some_and(|it| template_endpoint(&it) == Some(wanted) && is_observed(&it));
            let otherwise = "its new pod template has not been observed; kube-controller-manager may have no leader";
            ready_if(is_observed, otherwise).map_err(|it| it.at(daemon_sets.path(NAME)))
        },
    )
    .await
}

async fn wait_until_replaced(
    context: &Context,
    client: &Client,
    wanted: &DesiredPods,
    nodes: &[String],
) -> Result<(), Problem> {
    let mut deleted: BTreeSet<String> = BTreeSet::new();
    until(context, "kube-proxy", context.time_left(), async || {
        let list = in_system(client).list_cached(&kube_proxy::pods()).await?;
        let (old, waiting) = outdated(&list, wanted, nodes);
        // Delete in parallel, because each deletion is several writes and takes a second in a busy cluster.
        let mut deleting = JoinSet::new();
        for pod in old.into_iter().filter(|pod| !deleted.contains(pod.name())) {
            context.say(format!("restarting kube-proxy on {}", pod.node_name()));
            let own = client::admin(&context.paths)?;
            // kube-proxy exits at once and its rules stay in the kernel. The new pod therefore need not wait the seconds that the kubelet
            // takes to clean up the old one and report it.
            deleting
                .spawn(async move { pods::delete_now(&own, &pod).await.map(|_| pod.name_any()) });
        }
        for name in deleting.join_all().await {
            deleted.insert(name?);
        }
        let nodes = waiting.join(", ");
        let otherwise = format!("kube-proxy is not ready with the new configuration on {nodes}");
        ready_if(waiting.is_empty(), &otherwise)
    })
    .await
}

/// Returns the pods to delete and the nodes without a ready new pod. Terminating pods are included, because the controller deletes one
/// itself when the template changes, with the full grace period.
fn outdated(
    pods: &[BriefPod],
    wanted: &DesiredPods,
    nodes: &[String],
) -> (Vec<BriefPod>, Vec<String>) {
    let ready = kube_proxy::ready_by_node(pods.iter().filter(|pod| wanted.matches(pod)));
    let waiting = nodes.iter().filter(|node| !ready.contains_key(*node));
    let waiting = waiting.cloned().collect();
    let old = pods
        .iter()
        .filter(|pod| nodes.iter().any(|node| node == pod.node_name()) && !wanted.matches(pod))
        .cloned()
        .collect();
    (old, waiting)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::orders::testing::kube_proxy_pod;
    use crate::testing::fixtures::strings;
    use serde_json::json;

    #[test]
    fn selects_old_pods_and_nodes_without_a_ready_new_pod() {
        let mut list = [
            ("old", "n1", "a:1"),
            ("ending", "n2", "a:1"),
            ("new", "n2", "b:1"),
            ("starting", "n3", "b:1"),
            ("elsewhere", "n4", "a:1"),
        ]
        .map(|(name, node, endpoint)| kube_proxy_pod(name, node, endpoint));
        list[1]["metadata"]["deletionTimestamp"] = json!("2026-11-21T00:00:00Z");
        list[3]["status"]["conditions"][0]["status"] = json!("False");
        let list = list.map(testing::object::<BriefPod>);
        let nodes = strings(&["n1", "n2", "n3", "n5"]);
        for (stale_nodes, expected, waits) in [
            (vec![], vec!["old", "ending"], vec!["n1", "n3", "n5"]),
            (
                vec!["n2"],
                vec!["old", "ending", "new"],
                vec!["n1", "n2", "n3", "n5"],
            ),
        ] {
            let wanted = DesiredPods {
                endpoint: "b:1".into(),
                stale_pods: pods_on(&list, &strings(&stale_nodes)),
            };
            let (old, waiting) = outdated(&list, &wanted, &nodes);
            let old: Vec<&str> = old.iter().map(|pod| pod.name()).collect();
            assert_eq!(old, expected);
            assert_eq!(waiting, waits);
        }
    }
}
