//! The objects of a trial. Each pod belongs to a Job, so that a drain may evict it, and Kubernetes deletes it if quorate never does.

use crate::context::{Context, Done, Outcome};
use crate::kubernetes::calls::{CONFLICT, NOT_FOUND};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::EndTrial;
use serde_json::{Value, json};
use std::time::Duration;

/// Every cluster has these. A namespace of the trial's own would outlive a crash, because nothing makes it expire.
pub const NAMESPACES: [&str; 3] = ["default", "kube-public", "kube-system"];
pub const POLL: Duration = Duration::from_millis(250);
const LABEL: &str = "quorate.dev/check";
/// Longer than the orders of a trial together.
const LIFETIME_SECONDS: u32 = 150;
/// Long enough to read why a pod has failed.
const FINISHED_SECONDS: u32 = 30;
/// The Job controller takes about a second to release a deleted pod.
const END_POLLS: usize = 12;

pub fn jobs_in(client: &Client, namespace: &str) -> Api<Job> {
    Api::namespaced(client.clone(), namespace)
}

pub fn pods_in(client: &Client, namespace: &str) -> Api<Pod> {
    Api::namespaced(client.clone(), namespace)
}

pub fn of_trial(id: &str) -> ListParams {
    ListParams::default().labels(&format!("{LABEL}={id}"))
}

/// The pod meets the level `restricted`. It requests nothing, so that it fits on a busy node.
pub fn job(id: &str, name: &str, node: &str, image: &str) -> Value {
    let labels = json!({LABEL: id, "app.kubernetes.io/name": "quorate-check"});
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let container = json!({
        "name": "pause",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "resources": {"requests": {"cpu": "0", "memory": "0"}, "limits": {"cpu": "500m", "memory": "64Mi"}},
        "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
    });
    let pod = json!({
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}},
        "tolerations": [{"operator": "Exists"}],
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        // Its deletion then does not wait for a kubelet that is down.
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"runAsNonRoot": true, "runAsUser": 65535, "runAsGroup": 65535, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
    });
    json!({
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "backoffLimit": 0,
            "activeDeadlineSeconds": LIFETIME_SECONDS,
            "ttlSecondsAfterFinished": FINISHED_SECONDS,
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    })
}

pub async fn end(context: &Context, order: &EndTrial) -> Done {
    let client = &client::admin(&context.paths)?;
    // By default, a deleted Job orphans its pods.
    let params = DeleteParams::background();
    let own = of_trial(&order.id);
    for namespace in NAMESPACES {
        let (jobs, pods) = (jobs_in(client, namespace), pods_in(client, namespace));
        client::unless(
            &[NOT_FOUND, CONFLICT],
            jobs.delete_collection(&params, &own).await,
        )?;
        client::unless(
            &[NOT_FOUND, CONFLICT],
            pods.delete_collection(&params, &own).await,
        )?;
        for _ in 0..END_POLLS {
            if pods.list_all(&own).await?.is_empty() {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(Outcome::done())
}
