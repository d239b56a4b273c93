//! Fuzzes Kubernetes objects that others write: static pod manifests, Nodes and Pods.

use crate::fuzz;
use crate::kubeadm::etcd_manifest::{self, SAMPLE, StartMode};
use crate::kubernetes::fields::{NodeExt, ObjectExt};
use crate::kubernetes::objects::{nodes, pods};
use crate::kubernetes::slim::Verbatim;
use crate::kubernetes::testing;
use k8s_openapi::api::core::v1::{Node, Pod};
use proptest::prelude::*;
use serde_json::{Value, json};

fn node() -> Value {
    json!({
        "metadata": {"resourceVersion": "7", "annotations": {"a": "b"}},
        "spec": {"taints": [{"key": "tier", "effect": "NoSchedule"}, nodes::out_of_service()]},
        "status": {"conditions": [{"type": "Ready", "status": "False"}]},
    })
}

fn pods() -> Value {
    json!({"items": [{
        "metadata": {"name": "db-0", "namespace": "shop", "uid": "u", "annotations": {"a": "b"}},
        "spec": {"tolerations": [{"key": "tier", "operator": "Exists", "tolerationSeconds": 300}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }]})
}

/// Replaces one value in a JSON document with a value of another shape.
fn mutated(original: Value) -> impl Strategy<Value = Value> {
    let path = prop::collection::vec(any::<prop::sample::Index>(), 0..7);
    let other = prop::sample::select(vec![
        json!(null),
        json!(-1),
        json!(""),
        json!([[]]),
        json!({}),
    ]);
    (path, other).prop_map(move |(path, other)| {
        let mut value = original.clone();
        replace(&mut value, &path, other);
        value
    })
}

fn replace(value: &mut Value, path: &[prop::sample::Index], other: Value) {
    let mut parts: Vec<&mut Value> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    };
    match path.split_first().filter(|_| !parts.is_empty()) {
        Some((next, rest)) => replace(parts.swap_remove(next.index(parts.len())), rest, other),
        None => *value = other,
    }
}

proptest! {
    #![proptest_config(super::config(4))]

    #[test]
    fn fuzz_etcd_manifest(text in prop_oneof![
        fuzz::damaged_text(&[SAMPLE]),
        mutated(quorate_proto::yaml::from_str(SAMPLE).expect("YAML")).prop_map(|it| it.to_string()),
    ]) {
        if let Ok(forced) = etcd_manifest::with_start_mode(&text, StartMode::Forced) {
            prop_assert!(etcd_manifest::is_forced(&forced));
            prop_assert_eq!(etcd_manifest::local_member(&forced), etcd_manifest::local_member(&text));
        }
        let volume = json!({"name": "more"});
        if let Ok(Some(with)) = etcd_manifest::with_volume(&text, &volume, &volume) {
            prop_assert_eq!(etcd_manifest::with_volume(&with, &volume, &volume), Ok(None));
        }
    }

    #[test]
    fn fuzz_nodes(node in mutated(node())) {
        let Ok(node) = serde_json::from_value::<Verbatim<Node>>(node) else { return Ok(()) };
        let is_tainted = |patch: Value| {
            let mut patched = node.json().clone();
            testing::merge(&mut patched, &patch);
            nodes::is_tainted(&testing::object(patched))
        };
        prop_assert!(!node.is_ready());
        prop_assert!(nodes::taint(&node).map_or(nodes::is_tainted(&node), is_tainted));
        prop_assert!(nodes::untaint(&node).is_none_or(|patch| !is_tainted(patch)));
    }

    /// A deletion applies only to the exact pod that was read.
    #[test]
    fn fuzz_pods(list in mutated(pods())) {
        for object in list["items"].as_array().into_iter().flatten() {
            let Ok(pod) = serde_json::from_value::<Pod>(object.clone()) else { continue };
            let uid = object["metadata"]["uid"].as_str();
            prop_assert_eq!(pod.if_same().preconditions.and_then(|it| it.uid), uid.map(str::to_owned));
            prop_assert!(pods::failed_patch(&pod, "now").is_none_or(|patch| patch["status"]["phase"] == "Failed"));
        }
    }
}
