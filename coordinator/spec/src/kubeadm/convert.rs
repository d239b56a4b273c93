//! Normalizes a document before it is merged over quorate's own: converts it to v1beta4 and drops empty values.

use super::{argument_lists, take};
use quorate_proto::kubeadm::documents::{KUBEADM, Kind};
use serde_json::{Value, json};

const V1BETA3: &str = "kubeadm.k8s.io/v1beta3";
/// kubeadm's default, which most v1beta3 files repeat.
const CONTROL_PLANE_TIMEOUT: &str = "4m0s";
/// Fields that quorate checks or sets, and whose zero value means to Kubernetes that they are not set. That is not true of every field:
/// `healthzPort: 0` turns the endpoint off.
const UNSET_IF_ZERO: [&str; 9] = [
    "/dryRun",
    "/certificateKey",
    "/skipPhases",
    "/discovery",
    "/localAPIEndpoint/bindPort",
    "/certificatesDir",
    "/staticPodPath",
    "/cgroupDriver",
    "/port",
];
/// Directories that are compared with fixed paths.
const DIRECTORIES: [&str; 2] = ["/certificatesDir", "/staticPodPath"];

/// Returns the document, followed by any new documents to which its settings have moved.
pub fn normalize(mut document: Value) -> Vec<Value> {
    drop_nulls(&mut document);
    for pointer in UNSET_IF_ZERO {
        if document.pointer(pointer).is_some_and(is_zero) {
            take(&mut document, pointer);
        }
    }
    for pointer in DIRECTORIES {
        if let Some(Value::String(path)) = document.pointer_mut(pointer) {
            while path.len() > 1 && path.ends_with('/') {
                path.pop();
            }
        }
    }
    let disabled = disable_skipped_addons(&mut document);
    let mut documents = to_v1beta4(document);
    documents.extend(disabled);
    documents
}

/// v1beta3 can omit kube-proxy or CoreDNS only by skipping its phase. Returns the equivalent ClusterConfiguration.
fn disable_skipped_addons(document: &mut Value) -> Option<Value> {
    if document["kind"] != Kind::Init.name() {
        return None;
    }
    let phases = document.get_mut("skipPhases")?.as_array_mut()?;
    let mut cluster = Kind::Cluster.document();
    for (phase, addon) in [("addon/kube-proxy", "proxy"), ("addon/coredns", "dns")] {
        if phases.iter().any(|it| it == phase || it == "addon") {
            cluster[addon] = json!({"disabled": true});
        }
        phases.retain(|it| it != phase);
    }
    phases.retain(|it| it != "addon");
    if phases.is_empty() {
        take(document, "/skipPhases");
    }
    (cluster != Kind::Cluster.document()).then_some(cluster)
}

/// Returns the document, followed by an InitConfiguration if a setting has moved there in v1beta4.
fn to_v1beta4(mut document: Value) -> Vec<Value> {
    let kinds = [Kind::Init, Kind::Cluster, Kind::Join];
    let kind = kinds.into_iter().find(|it| document["kind"] == it.name());
    let Some(kind) = kind.filter(|_| document["apiVersion"] == V1BETA3) else {
        return vec![document];
    };
    document["apiVersion"] = json!(KUBEADM);
    for pointer in argument_lists(kind) {
        if let Some(arguments) = document.pointer_mut(pointer)
            && let Some(map) = arguments.as_object()
        {
            let list = map
                .iter()
                .map(|(name, value)| json!({"name": name, "value": value}));
            *arguments = list.collect();
        }
    }
    if let Some(timeout) = take(&mut document, "/discovery/timeout") {
        document["timeouts"] = json!({"discovery": timeout});
        if document["discovery"] == json!({}) {
            take(&mut document, "/discovery");
        }
    }
    let timeout = take(&mut document, "/apiServer/timeoutForControlPlane");
    let moved = timeout.filter(|it| it != CONTROL_PLANE_TIMEOUT).map(|it| {
        let mut init = Kind::Init.document();
        init["timeouts"] = json!({"controlPlaneComponentHealthCheck": it});
        init
    });
    [document].into_iter().chain(moved).collect()
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero),
    }
}

/// To kubeadm a null is a field that is not set. In a merge it would erase quorate's value, such as all of `apiServer`.
fn drop_nulls(value: &mut Value) {
    let Some(map) = value.as_object_mut() else {
        return;
    };
    map.retain(|_, value| !value.is_null());
    for (name, value) in map {
        // In a v1beta3 map of arguments, a null is an argument with an empty value.
        if !matches!(name.as_str(), "extraArgs" | "kubeletExtraArgs") {
            drop_nulls(value);
        }
    }
}
