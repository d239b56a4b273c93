//! Selects the pods to force-delete from an out-of-service node, and builds the requests for that. Pure.

use crate::kubernetes::types::tolerates;
use crate::kubernetes::types::{ConditionType, Pod, Taint};
use serde_json::{Value, json};

/// The condition that Kubernetes' pod garbage collector sets on the pods of an out-of-service node.
const DISRUPTION: &str = "DisruptionTarget";
const REASON: &str = "DeletionByQuorate";
const MESSAGE: &str = "its node is dead and was declared out of service";

/// Holds for a pod that does not tolerate the taint, and for a terminating one, which would otherwise remain until the node returns.
pub fn must_force_delete(pod: &Pod, taint: &Taint) -> bool {
    // Deleting the mirror pod of a static pod stops nothing.
    !pod.is_static()
        && match pod.metadata.is_terminating() {
            true => !is_force_deleted(pod),
            false => !tolerates(&pod.spec, taint),
        }
}

/// Whether its replacement may have the same name. Only these built-in controllers are known to choose a new one.
pub fn may_reuse_name(pod: &Pod) -> bool {
    let mut owners = pod.metadata.owner_references.iter();
    !owners.any(|owner| ["DaemonSet", "Job", "ReplicaSet"].contains(&owner.kind.as_str()))
}

/// Only finalizers keep such a pod, and its kubelet cannot remove them.
pub fn is_force_deleted(pod: &Pod) -> bool {
    pod.metadata.is_terminating() && pod.metadata.deletion_grace_period_seconds == Some(0)
}

/// A status patch that marks the pod as failed, so that Jobs count it and it no longer appears to run. `None` if it has finished.
pub fn failed_patch(pod: &Pod, now: &str) -> Option<Value> {
    if pod.has_finished() {
        return None;
    }
    let mut conditions = pod.status.conditions.0.clone();
    conditions.retain(|it| it.r#type != ConditionType::DisruptionTarget);
    conditions.push(json!({
        "type": DISRUPTION, "status": "True", "reason": REASON, "message": MESSAGE, "lastTransitionTime": now,
    }).into());
    Some(json!({
        "metadata": {"uid": pod.metadata.uid},
        "status": {"phase": "Failed", "conditions": conditions},
    }))
}

/// Options that delete this pod immediately. The UID precondition protects a newer pod with the same name.
pub fn delete_options(pod: &Pod) -> Value {
    json!({
        "apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0,
        "preconditions": {"uid": pod.metadata.uid},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_terminating_pods_and_pods_without_a_toleration() {
        let taint = json!({"key": "k", "value": "v", "effect": "NoExecute"}).into();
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
                must_force_delete(&pod.clone().into(), &taint),
                goes,
                "{pod}"
            );
        }
    }

    #[test]
    fn a_pod_is_marked_failed_and_deleted_by_uid() {
        let pod = json!({"metadata": {"uid": "u"}, "status": {"phase": "Running", "conditions": [{"type": "Ready"}]}}).into();
        let patch = failed_patch(&pod, "now").unwrap();
        assert_eq!(patch["status"]["phase"], "Failed");
        assert_eq!(patch["status"]["conditions"][0]["type"], "Ready");
        assert_eq!(
            patch["status"]["conditions"][1]["lastTransitionTime"],
            "now"
        );
        for phase in ["Failed", "Succeeded"] {
            assert_eq!(
                failed_patch(&json!({"status": {"phase": phase}}).into(), "now"),
                None
            );
        }
        assert_eq!(delete_options(&pod)["preconditions"]["uid"], "u");
    }
}
