//! Names the pods and the disruption budgets that hold up a drain.

use crate::activity::{Meter, Task};
use crate::context::Context;
use crate::kubernetes::matching::covers;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use quorate_proto::v1::Problem;
use std::time::Duration;
use tokio::time::sleep;

/// Bounds the pods that a message names.
const NAMED_PODS: usize = 10;
/// kubectl tries a refused eviction again after the same time.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Awaits `drain`, and reports meanwhile which pods of the node cannot be evicted.
pub async fn report_during<T>(
    context: &Context,
    client: &Client,
    node: &str,
    drain: impl Future<Output = T>,
) -> T {
    let report = async {
        let mut meter = Meter::default();
        let mut held = String::new();
        loop {
            let look = async {
                sleep(LOOK_INTERVAL).await;
                // The drain itself reports an API server that does not answer.
                describe(client, node).await.unwrap_or_default()
            };
            let sample = || Some(Task::EvictPods.at(0, 0, &held));
            held = meter.during(context, sample, look).await;
        }
    };
    tokio::select! {
        drained = Box::pin(drain) => drained,
        never = Box::pin(report) => never,
    }
}

/// Empty if no budget holds up a pod.
async fn describe(client: &Client, node: &str) -> Result<String, Problem> {
    let pods = pods::of_node(client, node).await?;
    let budgets = all_of::<PodDisruptionBudget>(client).await?;
    let causes = protected(&pods, &budgets);
    Ok(match causes.is_empty() {
        true => String::new(),
        false => format!("waiting because {}", causes.join("; ")),
    })
}

/// Names the pods that a drain has yet to evict, and whose disruption budgets allow no eviction.
pub fn protected(pods: &[Pod], budgets: &[PodDisruptionBudget]) -> Vec<String> {
    let mut found = Vec::new();
    for pod in pods.iter().filter(|pod| awaits_eviction(pod)) {
        for budget in budgets {
            if budget.namespace_name() == pod.namespace_name()
                && budget.status().disruptions_allowed == 0
                && covers(budget, pod.labels())
            {
                let pod = pod.qualified_name();
                let budget = budget.qualified_name();
                found.push(format!(
                    "pod {pod} is protected by PodDisruptionBudget {budget}"
                ));
            }
        }
    }
    found.truncate(NAMED_PODS);
    found
}

/// A drain leaves the pods of DaemonSets, and static pods, which belong to their Node.
fn awaits_eviction(pod: &Pod) -> bool {
    let mut owners = pod.owner_references().iter();
    let stays = owners.any(|owner| matches!(owner.kind.as_str(), "DaemonSet" | "Node"));
    !stays && !pod.has_finished() && !pod.is_terminating()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_pod_that_the_drain_would_evict_is_named() {
        let pod = |name: &str, kind: &str| -> Pod {
            let owner = json!({"apiVersion": "v1", "kind": kind, "name": "o", "uid": "u"});
            let metadata = json!({"namespace": "shop", "name": name, "ownerReferences": [owner]});
            from_value(json!({"metadata": metadata})).expect("a pod")
        };
        let pods = [
            pod("db-0", "StatefulSet"),
            pod("logs", "DaemonSet"),
            pod("etcd", "Node"),
        ];
        let budget = |allowed: i32| -> PodDisruptionBudget {
            let status = json!({"disruptionsAllowed": allowed, "currentHealthy": 1, "desiredHealthy": 1, "expectedPods": 1});
            let metadata = json!({"namespace": "shop", "name": "all"});
            from_value(json!({"metadata": metadata, "spec": {"selector": {}}, "status": status}))
                .expect("a budget")
        };
        assert_eq!(
            protected(&pods, &[budget(0)]),
            ["pod shop/db-0 is protected by PodDisruptionBudget shop/all"]
        );
        assert!(protected(&pods, &[budget(1)]).is_empty());
    }
}
