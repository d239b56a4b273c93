//! Selects the pods to force-delete from an out-of-service node, and builds the requests for that. Pure.

use crate::json::array;
use serde_json::{Value, json};

/// The condition that Kubernetes' pod garbage collector sets on the pods of an out-of-service node.
const DISRUPTION: &str = "DisruptionTarget";
const REASON: &str = "DeletionByQuorate";
const MESSAGE: &str = "its node is dead and was declared out of service";

pub fn path(pod: &Value) -> Option<String> {
    let namespace = pod["metadata"]["namespace"].as_str()?;
    let name = pod["metadata"]["name"].as_str()?;
    Some(format!("/api/v1/namespaces/{namespace}/pods/{name}"))
}

/// The pods that do not tolerate the taint, and the terminating ones, which would otherwise remain until the node returns.
pub fn to_force_delete<'a>(pods: &'a Value, taint: &Value) -> Vec<&'a Value> {
    let pods = array(&pods["items"]).iter();
    pods.filter(|pod| {
        let terminating = pod["metadata"]["deletionTimestamp"].is_string();
        !is_static(pod) && (terminating || !tolerates(pod, taint))
    })
    .collect()
}

/// Whether this is the mirror pod of a static pod. Deleting it stops nothing.
fn is_static(pod: &Value) -> bool {
    pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_string()
}

/// Whether the pod has been force-deleted, so that only finalizers keep it.
pub fn is_force_deleted(pod: &Value) -> bool {
    pod["metadata"]["deletionTimestamp"].is_string()
        && pod["metadata"]["deletionGracePeriodSeconds"] == 0
}

/// Matches tolerations as Kubernetes does. `tolerationSeconds` is left to Kubernetes to enforce.
fn tolerates(pod: &Value, taint: &Value) -> bool {
    let tolerations = pod["spec"]["tolerations"].as_array();
    let text = |it: &Value, field: &str| it[field].as_str().unwrap_or_default().to_owned();
    tolerations.into_iter().flatten().any(|it| {
        let (key, effect, operator) = (text(it, "key"), text(it, "effect"), text(it, "operator"));
        let exists = operator == "Exists";
        let same_key = taint["key"] == key || (key.is_empty() && exists);
        let same_effect = effect.is_empty() || taint["effect"] == effect;
        same_key && same_effect && (exists || taint["value"] == text(it, "value"))
    })
}

/// A status patch that marks the pod as failed, so that Jobs count it and it no longer appears to run. `None` if it has finished.
pub fn failed_patch(pod: &Value, now: &str) -> Option<Value> {
    if matches!(
        pod["status"]["phase"].as_str(),
        Some("Succeeded" | "Failed")
    ) {
        return None;
    }
    let mut conditions = array(&pod["status"]["conditions"]).to_vec();
    conditions.retain(|it| it["type"] != DISRUPTION);
    conditions.push(json!({
        "type": DISRUPTION, "status": "True", "reason": REASON, "message": MESSAGE, "lastTransitionTime": now,
    }));
    Some(json!({
        "metadata": {"uid": pod["metadata"]["uid"]},
        "status": {"phase": "Failed", "conditions": conditions},
    }))
}

/// Options that delete this pod immediately. The UID precondition protects a newer pod with the same name.
pub fn delete_options(pod: &Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0,
        "preconditions": {"uid": pod["metadata"]["uid"]},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_terminating_pods_and_pods_without_a_toleration() {
        let taint = json!({"key": "k", "value": "v", "effect": "NoExecute"});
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
            let pods = json!({"items": [pod]});
            assert_eq!(
                to_force_delete(&pods, &taint).len(),
                usize::from(goes),
                "{pod}"
            );
        }
    }

    #[test]
    fn a_pod_is_marked_failed_and_deleted_by_uid() {
        let pod = json!({"metadata": {"uid": "u"}, "status": {"phase": "Running", "conditions": [{"type": "Ready"}]}});
        let patch = failed_patch(&pod, "now").unwrap();
        assert_eq!(patch["status"]["phase"], "Failed");
        assert_eq!(patch["status"]["conditions"][0]["type"], "Ready");
        assert_eq!(
            patch["status"]["conditions"][1]["lastTransitionTime"],
            "now"
        );
        for phase in ["Failed", "Succeeded"] {
            assert_eq!(
                failed_patch(&json!({"status": {"phase": phase}}), "now"),
                None
            );
        }
        assert_eq!(delete_options(&pod)["preconditions"]["uid"], "u");
    }
}
