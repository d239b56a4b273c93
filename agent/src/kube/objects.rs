//! Reads Kubernetes objects and builds patches for them.
//!
//! An endpoint change updates [`kubeadm_config`], [`cluster_info`] and [`kube_proxy`], in that order.

pub mod cluster_info;
pub mod cni_settings;
pub mod kube_proxy;
pub mod kubeadm_config;
pub mod nodes;
pub mod pods;
pub mod serving_csrs;
pub mod tokens;

use crate::json::array;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

/// A merge patch that is refused if the object has changed since it was read.
fn patch(object: &Value, data: Value) -> Value {
    json!({
        "metadata": {"resourceVersion": object["metadata"]["resourceVersion"]},
        "data": data,
    })
}

fn text<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["data"][key].as_str()
}

fn unusable(path: &str, reason: impl Into<String>) -> Problem {
    Problem::new(
        "cluster-object",
        format!("invalid Kubernetes object: {}", reason.into()),
    )
    .at(path)
    .because("it was not written by kubeadm, or was edited by hand")
    .next("compare it with what `kubeadm init phase` writes, and correct it")
}

/// The condition of this type in the status of a pod or a node, or null.
pub fn condition<'a>(status: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = array(&status["conditions"]).iter();
    conditions
        .find(|it| it["type"] == kind)
        .unwrap_or(&Value::Null)
}

/// Whether the Ready condition of a Pod or a Node is true.
pub fn is_ready(object: &Value) -> bool {
    condition(&object["status"], "Ready")["status"] == "True"
}

/// The PodDisruptionBudgets of all namespaces.
pub const BUDGETS: &str = "/apis/policy/v1/poddisruptionbudgets";

/// `NAMESPACE/NAME`.
pub fn qualified_name(object: &Value) -> String {
    let field = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    format!("{}/{}", field("namespace"), field("name"))
}
