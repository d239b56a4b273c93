//! The model's revisions and objects, as the agent reads them from Kubernetes.

use crate::application::vendor::NAMESPACE;
use quorate_agent::deployed::objects::{RELEASE_NAME, SEPARATOR};
use quorate_agent::helm::revisions::{self, Content};
use quorate_model::helm::{
    Chart, DeletePolicy, Hook, HookEvent, Kind, Object, Release, Revision, Status,
};
use serde_json::{Value, json};

pub fn revision(revision: &Revision) -> revisions::Revision {
    let status = match revision.status_label {
        Status::Deployed => "deployed",
        Status::Superseded => "superseded",
        Status::Failed => "failed",
        Status::PendingInstall => "pending-install",
        Status::PendingUpgrade => "pending-upgrade",
        Status::PendingRollback => "pending-rollback",
    };
    let mut labels = revision.labels.clone();
    labels.insert("version".to_owned(), revision.number.to_string());
    labels.insert("status".to_owned(), status.to_owned());
    revisions::Revision::read(&labels, None).expect("it has Helm's labels")
}

pub fn content(chart: &Chart) -> Content {
    let objects = Vec::from_iter(chart.objects.iter().map(object));
    let documents = Vec::from_iter(objects.iter().map(|object| format!("\n{object}")));
    Content {
        manifest: documents.join(SEPARATOR),
        objects,
        hooks: chart.hooks.iter().map(hook).collect(),
        ..Content::default()
    }
}

pub fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().expect("a name")
}

/// The object or the Job of this name, if it exists.
pub fn live(release: &Release, name: &str) -> Option<Value> {
    let Some(live) = release.objects.get(name) else {
        return release.job(name).map(|job| hook(&job.hook));
    };
    let mut object = object(&live.object);
    object["metadata"]["annotations"] = match live.is_kept {
        true => json!({RELEASE_NAME: "app", "helm.sh/resource-policy": "keep"}),
        false => json!({RELEASE_NAME: "app"}),
    };
    Some(object)
}

pub fn object(object: &Object) -> Value {
    let Object { name, content, .. } = object;
    let (version, kind, spec) = match object.kind {
        Kind::ConfigMap => ("v1", "ConfigMap", json!({"content": content})),
        Kind::Claim => ("v1", "PersistentVolumeClaim", json!({"volumeName": name})),
        Kind::Deployment(_) => ("apps/v1", "Deployment", json!({"content": content})),
    };
    let metadata = json!({"name": name, "namespace": NAMESPACE});
    json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
}

fn hook(hook: &Hook) -> Value {
    let events = hook.events.iter().map(|event| match event {
        HookEvent::PreInstall => "pre-install",
        HookEvent::PostInstall => "post-install",
        HookEvent::PreUpgrade => "pre-upgrade",
        HookEvent::PostUpgrade => "post-upgrade",
        HookEvent::PreRollback => "pre-rollback",
        HookEvent::PostRollback => "post-rollback",
    });
    let policies = hook.delete_policies.iter().map(|policy| match policy {
        DeletePolicy::BeforeHookCreation => "before-hook-creation",
        DeletePolicy::HookSucceeded => "hook-succeeded",
        DeletePolicy::HookFailed => "hook-failed",
    });
    let annotations = json!({
        "helm.sh/hook": Vec::from_iter(events).join(","),
        "helm.sh/hook-delete-policy": Vec::from_iter(policies).join(","),
    });
    let metadata = json!({"name": hook.name, "namespace": NAMESPACE, "annotations": annotations});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata})
}
