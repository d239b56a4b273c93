//! Lists, evicts and deletes pods, and selects those to force-delete from an out-of-service node.

use crate::kubernetes::calls::CONFLICT;
use crate::kubernetes::fields::MIRROR;
use crate::kubernetes::matching::tolerates;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Pod, PodCondition, Probe, Taint};
use kube::api::EvictParams;
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The condition that Kubernetes' pod garbage collector sets on the pods of an out-of-service node.
const DISRUPTION: &str = "DisruptionTarget";
const REASON: &str = "DeletionByQuorate";
const MESSAGE: &str = "its node is dead and was declared out of service";

/// The little that is needed of each pod in a long list.
pub type BriefPod = Slim<Pod, BriefSpec, BriefStatus>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BriefSpec {
    pub node_name: String,
    pub priority: i32,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct BriefStatus {
    conditions: Option<Vec<PodCondition>>,
}

impl BriefPod {
    pub fn node_name(&self) -> &str {
        &self.spec.node_name
    }

    pub fn is_static(&self) -> bool {
        self.annotation(MIRROR).is_some()
    }

    pub fn is_ready(&self) -> bool {
        let mut conditions = items(&self.status.conditions).iter();
        conditions.any(|it| it.type_ == "Ready" && it.status == "True")
    }
}

pub async fn of_node(client: &Client, node: &str) -> Result<Vec<Pod>, Problem> {
    Api::all(client.clone()).list_all(&on_node(node)).await
}

/// The pods of a namespace for which `is_wanted` holds.
pub async fn of_namespace(
    client: &Client,
    namespace: &str,
    is_wanted: impl Fn(&Pod) -> bool,
) -> Result<Vec<Pod>, Problem> {
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    pods.list_map(&in_small_pages(), |pod| is_wanted(&pod).then_some(pod))
        .await
}

/// The pods in the namespace of this one.
pub fn beside(client: &Client, pod: &impl ObjectExt) -> Api<Pod> {
    Api::namespaced(client.clone(), pod.namespace_name())
}

/// Returns false if the pod is gone. A newer pod with its name is kept.
pub async fn delete(client: &Client, pod: &impl ObjectExt) -> Result<bool, Problem> {
    beside(client, pod)
        .delete_if_present(pod.name(), &pod.if_same())
        .await
}

/// Like [`delete`], without waiting for the kubelet.
pub async fn delete_now(client: &Client, pod: &impl ObjectExt) -> Result<bool, Problem> {
    let at_once = pod.if_same().grace_period(0);
    beside(client, pod)
        .delete_if_present(pod.name(), &at_once)
        .await
}

/// Evicts a pod, unless its disruption budget forbids that. Returns false if another pod has its name by now.
pub async fn evict(client: &Client, pod: &impl ObjectExt) -> Result<bool, Problem> {
    let params = EvictParams {
        delete_options: Some(pod.if_same()),
        ..EvictParams::default()
    };
    let evicted = beside(client, pod).evict(pod.name(), &params).await;
    Ok(client::unless(&[CONFLICT], evicted)?.is_some())
}

pub fn probe_period(probe: &Probe) -> Duration {
    Duration::from_secs(probe.period_seconds.unwrap_or(10).unsigned_abs().into())
}

pub fn has_controller(pod: &Pod) -> bool {
    pod.owner_references()
        .iter()
        .any(|it| it.controller == Some(true))
}

/// Holds for a pod that does not tolerate the taint, and for a terminating one, which would otherwise remain until the node returns.
pub fn must_force_delete(pod: &Pod, taint: &Taint) -> bool {
    // Deleting the mirror pod of a static pod stops nothing.
    !pod.is_static()
        && match pod.is_terminating() {
            true => !is_force_deleted(pod),
            false => !tolerates(pod.spec(), taint),
        }
}

/// Whether its replacement may have the same name. Only these built-in controllers are known to choose a new one.
pub fn may_reuse_name(pod: &Pod) -> bool {
    let mut owners = pod.owner_references().iter();
    !owners.any(|owner| ["DaemonSet", "Job", "ReplicaSet"].contains(&owner.kind.as_str()))
}

/// Only finalizers keep such a pod, and its kubelet cannot remove them.
pub fn is_force_deleted(pod: &Pod) -> bool {
    pod.is_terminating() && pod.metadata.deletion_grace_period_seconds == Some(0)
}

/// A strategic merge patch of the status that marks the pod as failed, so that Jobs count it and it no longer appears to run. `None` if it has finished.
pub fn failed_patch(pod: &Pod, now: &str) -> Option<Value> {
    let condition = json!({
        "type": DISRUPTION, "status": "True", "reason": REASON, "message": MESSAGE, "lastTransitionTime": now,
    });
    let status = json!({"phase": "Failed", "conditions": [condition]});
    (!pod.has_finished()).then(|| json!({"metadata": {"uid": pod.uid_str()}, "status": status}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn selects_terminating_pods_and_pods_without_a_toleration() {
        let taint = testing::object(json!({"key": "k", "value": "v", "effect": "NoExecute"}));
        let tolerating = |toleration: Value| json!({"spec": {"tolerations": [toleration]}});
        let rows = [
            (json!({}), true),
            (tolerating(json!({"operator": "Exists"})), false),
            (
                tolerating(json!({"operator": "Exists", "effect": "NoSchedule"})),
                true,
            ),
            (
                tolerating(json!({"key": "k", "operator": "Exists", "effect": "NoExecute"})),
                false,
            ),
            (tolerating(json!({"key": "k", "value": "v"})), false),
            (tolerating(json!({"key": "k", "value": "other"})), true),
            (tolerating(json!({"key": "", "value": "v"})), true),
            (
                json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}, "spec": {"tolerations": [{"operator": "Exists"}]}}),
                true,
            ),
            (
                json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}}),
                false,
            ),
        ];
        for (pod, goes) in rows {
            assert_eq!(
                must_force_delete(&testing::object(pod.clone()), &taint),
                goes,
                "{pod}"
            );
        }
    }

    #[test]
    fn a_pod_is_marked_failed_by_uid() {
        let pod = testing::object(
            json!({"metadata": {"uid": "u"}, "status": {"phase": "Running", "conditions": [{"type": "Ready"}]}}),
        );
        let patch = failed_patch(&pod, "now").unwrap();
        assert_eq!(patch["status"]["phase"], "Failed");
        assert_eq!(patch["metadata"]["uid"], "u");
        assert_eq!(
            patch["status"]["conditions"][0]["lastTransitionTime"],
            "now"
        );
        for phase in ["Failed", "Succeeded"] {
            assert_eq!(
                failed_patch(&testing::object(json!({"status": {"phase": phase}})), "now"),
                None
            );
        }
    }
}
