//! The Kubernetes objects of a volume drill.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::Node;
use serde_json::{Value, json};

pub const NAMESPACE: &str = "quorate-drill";
pub const LABEL: &str = "quorate.dev/drill";
pub const WRITER: &str = "writer";
pub const POD: &str = "writer-0";
pub const CLAIM: &str = "data-writer-0";

/// Prints what the volume has, and then appends numbers. Each is acknowledged after its flush. If no drill removes the writer, it stops
/// writing after about a quarter of an hour.
const SCRIPT: &str = r#"set -e; trap exit TERM; cd /data; : >>writes; sync . writes
sed 's/^/found /' writes; n=$(wc -l <writes)
while [ "$n" -lt 9000 ]; do n=$((n + 1)); echo "$n" >>writes; sync writes; echo "wrote $n"; sleep 0.1; done
while sleep 1; do :; done"#;

/// The numbers in the log's lines that begin with `word`.
pub fn numbers<'a>(log: &'a str, word: &'a str) -> impl Iterator<Item = u32> + 'a {
    log.lines()
        .filter_map(move |it| it.strip_prefix(word)?.trim().parse().ok())
}

pub fn namespace() -> Value {
    let labels = json!({LABEL: "volume", "pod-security.kubernetes.io/enforce": "privileged"});
    json!({"metadata": {"name": NAMESPACE, "labels": labels}})
}

/// No image with a shell is certain to exist, so the writer runs its node's own programs, which it mounts read-only.
pub fn writer(node: &Node, image: &str, class: &str) -> Value {
    let folders = match architecture(node) {
        "amd64" => &["usr", "bin", "lib", "lib64"][..],
        _ => &["usr", "bin", "lib"],
    };
    let volumes = folders
        .iter()
        .map(|it| json!({"name": it, "hostPath": {"path": format!("/{it}")}}));
    let mounts = folders
        .iter()
        .map(|it| json!({"name": it, "mountPath": format!("/{it}"), "readOnly": true}));
    let container = json!({
        "name": WRITER,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["/bin/dash", "-c", SCRIPT],
        "env": [{"name": "PATH", "value": "/usr/bin:/bin"}],
        "securityContext": {"runAsUser": 0, "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": Vec::from_iter(mounts.chain([json!({"name": "data", "mountPath": "/data"})])),
    });
    let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": {"requests": {"storage": "1Gi"}}});
    json!({
        "metadata": {"name": WRITER},
        "spec": {
            "serviceName": WRITER,
            "selector": {"matchLabels": {LABEL: "volume"}},
            // The running pod stays when the template changes.
            "updateStrategy": {"type": "OnDelete"},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
            "template": {
                "metadata": {"labels": {LABEL: "volume"}},
                "spec": {
                    "affinity": affinity(node, "In"),
                    "nodeSelector": {"kubernetes.io/arch": architecture(node)},
                    "automountServiceAccountToken": false,
                    "terminationGracePeriodSeconds": 1,
                    "containers": [container],
                    "volumes": Vec::from_iter(volumes),
                },
            },
        },
    })
}

/// The patch that sends the writer's next pod to any other node.
pub fn elsewhere(node: &Node) -> Value {
    json!({"spec": {"template": {"spec": {"affinity": affinity(node, "NotIn")}}}})
}

fn architecture(node: &Node) -> &str {
    node.label("kubernetes.io/arch").unwrap_or_default()
}

fn affinity(node: &Node, operator: &str) -> Value {
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": operator, "values": [node.name()]}]});
    json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}})
}
