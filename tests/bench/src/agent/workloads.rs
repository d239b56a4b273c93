//! The objects of an ordinary cluster, which cost a lab host nothing to run: no scheduler takes their pods.

use crate::LONG;
use anyhow::Result;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::{apply, kubectl};
use serde_json::{Value, json};

const REPLICAS: usize = 20;

/// Returns once the controllers have created this many pods.
pub fn create(host: &Host, pods: usize) -> Result<()> {
    for first in (0..pods).step_by(REPLICAS) {
        let objects = application(&format!("app-{first}"), REPLICAS.min(pods - first));
        apply(host, &objects.to_string())?;
    }
    eventually(LONG, "the pods to exist", || {
        let counts = kubectl(
            host,
            &[
                "get",
                "deployments",
                "-o=jsonpath={.items[*].status.replicas}",
            ],
        )?;
        let counts = counts.split_whitespace().flat_map(str::parse::<usize>);
        Ok((counts.sum::<usize>() >= pods).then_some(()))
    })
}

/// A Deployment, its Service, and a claim with its volume.
fn application(name: &str, replicas: usize) -> Value {
    let labels = json!({"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": "bench"});
    let metadata = json!({"name": name, "labels": labels});
    let probe = json!({"httpGet": {"path": "/healthz", "port": "web"}});
    let variable = |number| json!({"name": format!("SETTING_{number}"), "value": name});
    let container = json!({
        "name": "app", "image": "registry.invalid/shop/app:1.0.0",
        "ports": [{"name": "web", "containerPort": 8080}],
        "env": Vec::from_iter((0..16).map(variable)),
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "livenessProbe": probe, "readinessProbe": probe,
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    });
    let pod = json!({
        "schedulerName": "nobody", "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
    });
    let deployment = json!({
        "replicas": replicas, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    });
    let service = json!({"selector": labels, "ports": [{"port": 80, "targetPort": "web"}]});
    let volume = json!({
        "accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"},
        "nfs": {"server": "files.invalid", "path": format!("/{name}")},
    });
    let claim = json!({
        "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}},
        "storageClassName": "", "volumeName": name,
    });
    let object = |(version, kind, spec)| json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec});
    let items = [
        ("v1", "PersistentVolume", volume),
        ("v1", "PersistentVolumeClaim", claim),
        ("v1", "Service", service),
        ("apps/v1", "Deployment", deployment),
    ];
    json!({"apiVersion": "v1", "kind": "List", "items": items.map(object)})
}
