use super::*;
use crate::kubernetes::health::fixtures::{ago, crashing, pod, running};
use crate::kubernetes::testing::FakeApi;
use quorate_proto::v1::{Resources, WorkloadInfo};
use serde_json::{Value, json};

const SUMMARY: &str = "/api/v1/nodes/n1/proxy/stats/summary";

fn put_list(api: &FakeApi, group: &str, plural: &str, items: Value) {
    let path = format!("/{group}/namespaces/kube-system/{plural}");
    api.reply(
        &path,
        200,
        &json!({"metadata": {}, "items": items}).to_string(),
    );
}

fn owned(name: &str, kind: &str, owner: &str) -> Value {
    let owner = json!({"apiVersion": "v1", "kind": kind, "name": owner, "uid": owner});
    json!({"name": name, "namespace": "kube-system", "creationTimestamp": ago(600), "ownerReferences": [owner]})
}

fn pod_of(name: &str, kind: &str, owner: &str, container: Value) -> Value {
    let mut pod = pod(name, container);
    pod["metadata"] = owned(name, kind, owner);
    let limits = json!({"cpu": "2", "memory": "64Mi"});
    let resources = json!({"requests": {"cpu": "250m"}, "limits": limits});
    pod["spec"]["containers"] = json!([{"name": "main", "image": "web:1", "resources": resources}]);
    pod["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    pod
}

/// A Deployment with an evicted pod, an operator's pod that runs out of memory, and a CronJob whose last Job has failed.
async fn site() -> FakeApi {
    let api = FakeApi::start().await;
    let web = json!({"metadata": {"name": "web"}, "spec": {"replicas": 1}});
    put_list(&api, "apis/apps/v1", "deployments", json!([web]));
    put_list(&api, "apis/apps/v1", "statefulsets", json!([]));
    put_list(&api, "apis/apps/v1", "daemonsets", json!([]));
    let set = json!({"metadata": owned("web-1", "Deployment", "web")});
    put_list(&api, "apis/apps/v1", "replicasets", json!([set]));
    let cron_job = json!({"metadata": {"name": "report"}});
    put_list(&api, "apis/batch/v1", "cronjobs", json!([cron_job]));
    let job = |name: &str, age, condition: &str| {
        let mut metadata = owned(name, "CronJob", "report");
        metadata["creationTimestamp"] = json!(ago(age));
        let condition = json!({"type": condition, "status": "True", "message": "password=x"});
        json!({"metadata": metadata, "status": {"conditions": [condition]}})
    };
    let jobs = json!([
        job("report-1", 90, "Complete"),
        job("report-2", 30, "Failed")
    ]);
    put_list(&api, "apis/batch/v1", "jobs", jobs);
    let mut evicted = pod_of("web-1-a", "ReplicaSet", "web-1", crashing(0));
    evicted["status"]["phase"] = json!("Failed");
    let mut killed = crashing(4);
    killed["lastState"]["terminated"] = json!({"exitCode": 137, "reason": "OOMKilled"});
    let pods = json!([
        evicted,
        pod_of("web-1-b", "ReplicaSet", "web-1", running(60)),
        pod_of("db-1", "Cluster", "db", killed),
    ]);
    put_list(&api, "api/v1", "pods", pods);
    api
}

async fn listed(api: &FakeApi) -> WorkloadList {
    let query = WorkloadQuery {
        namespaces: vec!["kube-system".to_owned()],
        events: false,
    };
    list(&api.kube(), &query).await.unwrap()
}

fn line(it: &WorkloadInfo) -> String {
    format!(
        "{} {} {} {}/{}",
        it.kind, it.name, it.state, it.ready, it.desired
    )
}

#[tokio::test]
async fn pods_are_listed_under_their_owners_with_what_they_use() {
    let api = site().await;
    let stats = json!({
        "podRef": {"namespace": "kube-system", "name": "web-1-b"},
        "containers": [{"name": "main", "cpu": {"usageNanoCores": 1_500_000}, "memory": {"workingSetBytes": 4096}}],
        "volume": [{"name": "token"}, {"pvcRef": {"name": "data"}, "usedBytes": 1, "capacityBytes": 8}],
    });
    api.reply(SUMMARY, 200, &json!({"pods": [stats]}).to_string());
    let list = listed(&api).await;
    assert_eq!(
        Vec::from_iter(list.workloads.iter().map(line)),
        [
            "Deployment web ready 1/1",
            "Cluster db degraded 0/1",
            "CronJob report failed 0/0"
        ]
    );
    let web = &list.workloads[0].pods[0];
    let amounts = |cpu, memory_bytes| Resources {
        cpu_millis: Some(cpu),
        memory_bytes,
    };
    let main = &web.containers[0];
    assert_eq!(main.usage, Some(amounts(2, Some(4096))));
    assert_eq!(main.requests, Some(amounts(250, None)));
    assert_eq!(main.limits, Some(amounts(2_000, Some(64 << 20))));
    let volume = &web.volumes[0];
    assert_eq!((volume.used_bytes, volume.size_bytes), (Some(1), Some(8)));
    let db = &list.workloads[1].pods[0].containers[0];
    assert!(db.crashing);
    let exit = db.last_exit.as_ref().unwrap();
    assert_eq!(exit.to_string(), "exit code 137 (OOMKilled)");
    assert_eq!(list.workloads[2].message, "password=[redacted]");
}

#[tokio::test]
async fn a_silent_kubelet_leaves_the_usage_unknown_and_a_lost_one_also_the_state() {
    let api = site().await;
    api.reply(SUMMARY, 503, "no route to host");
    let list = listed(&api).await;
    assert_eq!(list.unmeasured_nodes, ["n1"]);
    assert_eq!(line(&list.workloads[0]), "Deployment web ready 1/1");
    assert_eq!(list.workloads[0].pods[0].containers[0].usage, None);

    let conditions = json!([{"type": "Ready", "status": "Unknown"}]);
    api.put(
        "/api/v1/nodes/n1",
        json!({"status": {"conditions": conditions}}),
    );
    let list = listed(&api).await;
    assert_eq!(line(&list.workloads[0]), "Deployment web unknown 0/1");
    assert_eq!(list.workloads[0].pods[0].containers[0].state, "unknown");
}
