//! Builds the role label, taints and CRI socket annotation that kubeadm puts on a control plane's Node.

use crate::kubernetes::objects::nodes;
pub use crate::kubernetes::objects::nodes::CONTROL_PLANE;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::{Node, Taint};
use quorate_proto::kubeadm::CRI_SOCKET;
use serde_json::{Map, Value, json};

const EXCLUDE_FROM_BALANCERS: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SOCKET: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// The taint that keeps workloads off a control plane.
pub fn default_taint() -> Value {
    json!({"key": CONTROL_PLANE, "effect": "NoSchedule"})
}

pub fn is_default_taint(taint: &Taint) -> bool {
    describes(&default_taint(), taint)
}

/// Whether a taint of kubeadm's configuration has the key and the effect of this one.
fn describes(configured: &Value, taint: &Taint) -> bool {
    configured["key"] == taint.key && configured["effect"] == taint.effect
}

/// A merge patch that marks `node` as a control plane, or `None` if it is marked. The patch fails if the Node has changed since.
/// A control plane that is also a `worker` remains a backend for LoadBalancer Services.
pub fn patch(node: &Verbatim<Node>, taints: &[Value], worker: bool) -> Option<Value> {
    let present = nodes::taints(node);
    let others = present
        .iter()
        .filter(|it| !taints.iter().any(|own| describes(own, it)));
    let wanted = Vec::from_iter(taints.iter().chain(others.map(Verbatim::json)));
    let mut labels = Map::from_iter([(CONTROL_PLANE.to_owned(), json!(""))]);
    if !worker {
        labels.insert(EXCLUDE_FROM_BALANCERS.to_owned(), json!(""));
    }
    let labelled = labels.keys().all(|label| node.label(label) == Some(""));
    let annotated = node.annotation(SOCKET) == Some(CRI_SOCKET);
    if labelled && annotated && wanted.len() == present.len() {
        return None;
    }
    let patch = json!({"metadata": {"labels": labels, "annotations": {SOCKET: CRI_SOCKET}}, "spec": {"taints": wanted}});
    Some(node.unless_changed(patch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn the_patch_is_idempotent_and_keeps_other_labels_and_taints() {
        let not_ready =
            json!({"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule", "unknown": "x"});
        let mut node = json!({
            "metadata": {"resourceVersion": "7", "labels": {"a": "b"}},
            "spec": {"taints": [not_ready]},
        });
        let patch =
            super::patch(&testing::object(node.clone()), &[default_taint()], false).unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(patch["metadata"]["labels"][EXCLUDE_FROM_BALANCERS], "");
        assert_eq!(patch["spec"]["taints"], json!([default_taint(), not_ready]));

        crate::kubeadm::documents::merge(&mut node, &patch);
        assert_eq!(node["metadata"]["labels"]["a"], "b");
        assert_eq!(
            super::patch(&testing::object(node.clone()), &[default_taint()], false),
            None
        );
    }

    #[test]
    fn a_control_plane_that_is_a_worker_gets_only_the_role_label() {
        let node = json!({"metadata": {"resourceVersion": "7"}, "spec": {}});
        let patch = super::patch(&testing::object(node.clone()), &[], true).unwrap();
        assert_eq!(patch["spec"]["taints"], json!([]));
        assert_eq!(patch["metadata"]["labels"], json!({CONTROL_PLANE: ""}));
    }
}
