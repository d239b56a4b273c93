//! Builds the role label, taints and CRI socket annotation that kubeadm puts on a control plane's Node.

use crate::json::array;
use quorate_proto::kubeadm::CRI_SOCKET;
use serde_json::{Map, Value, json};

pub const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
const NOT_BEHIND_BALANCERS: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SOCKET: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// The taint that keeps workloads off a control plane.
pub fn default_taint() -> Value {
    json!({"key": CONTROL_PLANE, "effect": "NoSchedule"})
}

/// A merge patch that makes `node` a control plane, or nothing if it is one. Bound to the version that was read.
/// One that is also a `worker` stays a target of Services of type LoadBalancer.
pub fn patch(node: &Value, taints: &[Value], worker: bool) -> Option<Value> {
    let present = array(&node["spec"]["taints"]).to_vec();
    let mut wanted = taints.to_vec();
    wanted.extend(
        present
            .iter()
            .filter(|taint| !contains(taints, taint))
            .cloned(),
    );
    let metadata = &node["metadata"];
    let mut labels = Map::from_iter([(CONTROL_PLANE.to_owned(), json!(""))]);
    if !worker {
        labels.insert(NOT_BEHIND_BALANCERS.to_owned(), json!(""));
    }
    let labelled = labels.keys().all(|label| metadata["labels"][label] == "");
    let annotated = metadata["annotations"][SOCKET] == CRI_SOCKET;
    if labelled && annotated && wanted.len() == present.len() {
        return None;
    }
    Some(json!({
        "metadata": {
            "resourceVersion": metadata["resourceVersion"],
            "labels": labels,
            "annotations": {SOCKET: CRI_SOCKET},
        },
        "spec": {"taints": wanted},
    }))
}

/// A taint is the same by key and effect; the API adds times and leaves out empty values.
pub fn same_taint(one: &Value, other: &Value) -> bool {
    one["key"] == other["key"] && one["effect"] == other["effect"]
}

fn contains(taints: &[Value], wanted: &Value) -> bool {
    taints.iter().any(|taint| same_taint(taint, wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_once_and_keeps_what_is_there() {
        let not_ready = json!({"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule", "timeAdded": "x"});
        let mut node = json!({
            "metadata": {"resourceVersion": "7", "labels": {"a": "b"}},
            "spec": {"taints": [not_ready]},
        });
        let patch = super::patch(&node, &[default_taint()], false).unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(patch["metadata"]["labels"][NOT_BEHIND_BALANCERS], "");
        assert_eq!(patch["spec"]["taints"], json!([default_taint(), not_ready]));

        crate::kubeadm::documents::merge(&mut node, &patch);
        assert_eq!(node["metadata"]["labels"]["a"], "b");
        assert_eq!(super::patch(&node, &[default_taint()], false), None);
    }

    #[test]
    fn no_taint_where_none_is_wanted() {
        let node = json!({"metadata": {"resourceVersion": "7"}, "spec": {}});
        let patch = super::patch(&node, &[], true).unwrap();
        assert_eq!(patch["spec"]["taints"], json!([]));
        assert_eq!(patch["metadata"]["labels"], json!({CONTROL_PLANE: ""}));
    }
}
