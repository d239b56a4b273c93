//! Evaluates label selectors, node affinity and tolerations as Kubernetes does. Pure.

use crate::json::array;
use serde_json::Value;

/// Whether a label selector matches. An empty selector matches everything, and a missing one matches nothing.
pub fn selects(selector: &Value, labels: &Value) -> bool {
    let mut expressions = array(&selector["matchExpressions"]).iter();
    selector.is_object()
        && has_labels(&selector["matchLabels"], labels)
        && expressions.all(|it| holds(it, labels))
}

/// Whether the node selector and the required node affinity of a pod allow this node. Terms that match fields count as unmet.
pub fn selects_node(pod_spec: &Value, node: &Value) -> bool {
    let labels = &node["metadata"]["labels"];
    let required =
        &pod_spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let mut terms = array(&required["nodeSelectorTerms"]).iter();
    let is_met = |term: &Value| array(&term["matchFields"]).is_empty() && selects(term, labels);
    has_labels(&pod_spec["nodeSelector"], labels) && (required.is_null() || terms.any(is_met))
}

pub fn tolerates(pod_spec: &Value, taint: &Value) -> bool {
    array(&pod_spec["tolerations"]).iter().any(|it| {
        let same = |field: &str| text(&it[field]) == text(&taint[field]);
        let exists = it["operator"] == "Exists";
        (same("key") || (exists && text(&it["key"]).is_empty()))
            && (same("effect") || text(&it["effect"]).is_empty())
            && (exists || same("value"))
    })
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn has_labels(wanted: &Value, labels: &Value) -> bool {
    let mut wanted = wanted.as_object().into_iter().flatten();
    wanted.all(|(key, value)| labels[key] == *value)
}

fn holds(expression: &Value, labels: &Value) -> bool {
    let value = &labels[text(&expression["key"])];
    let listed = array(&expression["values"]).contains(value);
    match text(&expression["operator"]) {
        "In" => listed,
        "NotIn" => !listed,
        "Exists" => !value.is_null(),
        "DoesNotExist" => value.is_null(),
        _ => false,
    }
}
