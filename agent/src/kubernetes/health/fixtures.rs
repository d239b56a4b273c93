//! Objects for tests, in the form in which the API server returns them.

use super::workload::Workload;
use crate::kubernetes::testing::FakeApi;
use jiff::Timestamp;
use serde_json::{Value, json};

pub fn ago(seconds: i64) -> String {
    let time = Timestamp::from_second(Timestamp::now().as_second() - seconds);
    time.expect("a time").to_string()
}

pub fn running(seconds: i64) -> Value {
    json!({"name": "main", "ready": true, "restartCount": 0, "state": {"running": {"startedAt": ago(seconds)}}})
}

pub fn waiting(reason: &str) -> Value {
    json!({"name": "main", "ready": false, "restartCount": 0, "state": {"waiting": {"reason": reason, "message": "details"}}})
}

pub fn crashing(restarts: u64) -> Value {
    let mut container = waiting("CrashLoopBackOff");
    container["restartCount"] = json!(restarts);
    container["lastState"] = json!({"terminated": {"exitCode": 1, "reason": "Error"}});
    container
}

/// A ready container whose last run has crashed after `ran` seconds.
pub fn restarted(restarts: u64, ran: i64, running_for: i64) -> Value {
    let mut container = running(running_for);
    container["restartCount"] = json!(restarts);
    let (started, finished) = (ago(running_for + ran), ago(running_for));
    container["lastState"] =
        json!({"terminated": {"exitCode": 1, "startedAt": started, "finishedAt": finished}});
    container
}

/// A pod in kube-system on the node n1.
pub fn pod(name: &str, container: Value) -> Value {
    let ready = if container["ready"] == true {
        "True"
    } else {
        "False"
    };
    json!({
        "metadata": {"name": name, "namespace": "kube-system", "uid": name, "creationTimestamp": ago(600)},
        "spec": {"nodeName": "n1"},
        "status": {"conditions": [{"type": "Ready", "status": ready}], "containerStatuses": [container]},
    })
}

/// Stores a workload in kube-system with one pod for each container status. The pods are named `NAME-0`, `NAME-1` and so on.
pub fn put_workload(api: &FakeApi, workload: &Workload, containers: &[Value]) {
    let name = &workload.name;
    let all = containers.len();
    let ready = containers.iter().filter(|it| it["ready"] == true).count();
    let object = json!({
        "metadata": {"name": name},
        "spec": {"replicas": all, "selector": {"matchLabels": {"app": name}}},
        "status": {
            "replicas": all, "desiredNumberScheduled": all, "updatedReplicas": all, "availableReplicas": ready,
        },
    });
    api.put(&workload.path(), object);
    let pods = containers.iter().enumerate();
    let pods: Vec<Value> = pods
        .map(|(n, it)| pod(&format!("{name}-{n}"), it.clone()))
        .collect();
    let list = format!("/api/v1/namespaces/kube-system/pods?labelSelector=app%3D{name}");
    api.put(&list, json!({"items": pods}));
}
