//! Reads from a Node what a cloud controller manager has done with it.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::{Code, Problem};

/// A kubelet with `--cloud-provider=external` registers with this taint, and the controller removes it.
pub const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
/// The controller sets both labels of a pair, and from then on copies the second to the first whenever they differ.
#[rustfmt::skip]
const COPIED_LABELS: [(&str, &str); 3] = [
    ("topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"),
    ("topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"),
    ("node.kubernetes.io/instance-type", "beta.kubernetes.io/instance-type"),
];

pub fn is_uninitialized(node: &Node) -> bool {
    items(&node.spec().taints)
        .iter()
        .any(|taint| taint.key == UNINITIALIZED)
}

pub fn owns_label(node: &Node, key: &str) -> bool {
    let has = |source: &str| node.label(source).is_some();
    !text(&node.spec().provider_id).is_empty()
        && COPIED_LABELS
            .iter()
            .any(|(copy, source)| *copy == key && has(source))
}

pub fn uninitialized(nodes: &str) -> Problem {
    Problem::new(Code::NodeUninitialized, format!("no cloud controller manager has initialized {nodes}"))
        .because(format!("until then, the taint {UNINITIALIZED} keeps ordinary pods away"))
        .next("list the controller first in kubernetes.addons; if it runs, read its log, and compare the node's name, address and providerID with the cloud's")
}
