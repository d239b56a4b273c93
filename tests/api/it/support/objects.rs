//! Small objects for charts and manifests. A test edits their JSON for what it needs beyond that.

use super::kubelet::Behavior;
use quorate_proto::v1::Manifest;
use serde_json::{Value, json};

pub fn object(api_version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
}

fn with_spec(mut object: Value, spec: Value) -> Value {
    object["spec"] = spec;
    object
}

pub fn config_map(name: &str, value: &str) -> Value {
    let mut map = object("v1", "ConfigMap", name);
    map["data"] = json!({"value": value});
    map
}

pub fn claim(name: &str) -> Value {
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    with_spec(object("v1", "PersistentVolumeClaim", name), spec)
}

/// It has the label `app: NAME`.
fn pod_template(name: &str, behavior: Behavior) -> Value {
    json!({
        "metadata": {"labels": {"app": name}},
        "spec": {"containers": [{"name": "main", "image": behavior.image()}]},
    })
}

/// A pod without a controller, with the label `app: APP`.
pub fn pod_on(node: &str, app: &str) -> Value {
    let mut pod = pod_template(app, Behavior::Serves);
    pod["metadata"]["name"] = json!(format!("{app}-{node}"));
    pod["spec"]["nodeName"] = json!(node);
    pod
}

pub fn deployment(name: &str, behavior: Behavior) -> Value {
    let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": pod_template(name, behavior)});
    with_spec(object("apps/v1", "Deployment", name), spec)
}

/// Its pod has the claim `data-NAME-0`, of this class.
pub fn stateful_set(name: &str, behavior: Behavior, class: &str) -> Value {
    let mut data = claim("data");
    data["spec"]["storageClassName"] = json!(class);
    let mut set = deployment(name, behavior);
    set["kind"] = json!("StatefulSet");
    set["spec"]["volumeClaimTemplates"] = json!([data]);
    set
}

/// It makes one attempt.
pub fn job(name: &str, behavior: Behavior) -> Value {
    let mut template = pod_template(name, behavior);
    template["spec"]["restartPolicy"] = json!("Never");
    let spec = json!({"backoffLimit": 0, "template": template});
    with_spec(object("batch/v1", "Job", name), spec)
}

/// Makes an object a hook of Helm for these events, such as `pre-upgrade`.
pub fn hook(events: &str, mut object: Value) -> Value {
    object["metadata"]["annotations"]["helm.sh/hook"] = json!(events);
    object
}

/// Says when Helm deletes a hook, such as `hook-succeeded`.
pub fn with_policy(policy: &str, mut hook: Value) -> Value {
    hook["metadata"]["annotations"]["helm.sh/hook-delete-policy"] = json!(policy);
    hook
}

pub fn service(app: &str) -> Value {
    let spec = json!({"selector": {"app": app}, "ports": [{"port": 80}]});
    with_spec(object("v1", "Service", app), spec)
}

pub fn budget(app: &str, min_available: u32) -> Value {
    let spec = json!({"selector": {"matchLabels": {"app": app}}, "minAvailable": min_available});
    with_spec(object("policy/v1", "PodDisruptionBudget", app), spec)
}

/// Defines `kind` in `example.com/v1`, with these strings in its spec.
pub fn definition(kind: &str, fields: &[&str]) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    let fields = Value::from_iter(
        fields
            .iter()
            .map(|field| (*field, json!({"type": "string"}))),
    );
    let schema =
        json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    let spec = json!({
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
    });
    let name = format!("{plural}.example.com");
    with_spec(
        object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &name),
        spec,
    )
}

/// One YAML document for each object.
pub fn yaml(objects: &[Value]) -> String {
    let documents = objects.iter().map(|object| format!("---\n{object}\n"));
    documents.collect()
}

pub fn manifest(name: &str, objects: &[Value]) -> Manifest {
    Manifest {
        name: name.to_owned(),
        yaml: yaml(objects),
        ..Manifest::default()
    }
}
