//! Runs trials on a fake API server, in which the test plays the controllers and the kubelets.

use super::jobs::{self};
use super::start;
use crate::kubernetes::testing::FakeApi;
use crate::orders::testing::context_at;
use quorate_proto::v1::{EndTrial, Severity, StartTrial};
use serde_json::json;

#[tokio::main(flavor = "current_thread")]
pub async fn a_repeated_trial_quotes_each_node_and_removes_only_its_own() {
    let api = FakeApi::start().await;
    let context = context_at(&api.paths);
    let waits = |reason| json!({"containerStatuses": [{"state": {"waiting": {"reason": reason}}}]});
    let runs = json!({"podIP": "10.244.0.2", "containerStatuses": [{"state": {"running": {}}}]});
    let evicted = json!({"phase": "Failed", "reason": "Evicted", "message": "DiskPressure"});
    let rows = [
        ("good", runs, Severity::Ok, ""),
        (
            "bridge",
            waits("ContainerCreating"),
            Severity::Fatal,
            "cni0",
        ),
        (
            "pulls",
            waits("ErrImagePull"),
            Severity::Warning,
            "ErrImagePull",
        ),
        ("disk", evicted, Severity::Fatal, "DiskPressure"),
        ("full", json!({}), Severity::Warning, "maxPods"),
    ];
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"pods": "3"}, "images": [{"names": ["a/pause:3"]}]});
    let nodes = rows
        .iter()
        .map(|row| json!({"metadata": {"name": row.0}, "status": status}));
    api.put("/api/v1/nodes", json!({"items": Vec::from_iter(nodes)}));
    let tenants = ["good", "full", "full"]
        .map(|node| json!({"metadata": {}, "spec": {"nodeName": node, "priority": -1}}));
    api.put(
        &format!("/api/v1/pods?fieldSelector={}", start::TENANTS),
        json!({"items": tenants}),
    );
    // A quota and a network policy leave only kube-system.
    api.put(
        "/api/v1/namespaces/default/resourcequotas",
        json!({"items": [{"metadata": {}}]}),
    );
    api.put(
        "/apis",
        json!({"groups": [{"name": "networking.k8s.io", "versions": [{"version": "v1"}]}]}),
    );
    api.put(
        "/apis/networking.k8s.io/v1/networkpolicies",
        json!({"items": [{"metadata": {"namespace": "kube-public"}}]}),
    );
    let pods = "/api/v1/namespaces/kube-system/pods";
    for (at, (node, status, ..)) in rows.iter().enumerate() {
        let name = format!("quorate-check-a-{at}-x");
        let metadata =
            json!({"name": name, "namespace": "kube-system", "labels": {"quorate.dev/check": "a"}});
        api.put(
            &format!("{pods}/{name}"),
            json!({"metadata": metadata, "spec": {"nodeName": node}, "status": status}),
        );
    }
    api.put(
        &format!("{pods}/quorate-check-a-0-x/log?limitBytes=1"),
        json!({}),
    );
    let event = json!({"involvedObject": {"name": "quorate-check-a-1-x"}, "reason": "FailedCreatePodSandBox", "message": "cni0"});
    api.put(
        "/api/v1/namespaces/kube-system/events?fieldSelector=type%3DWarning",
        json!({"items": [event]}),
    );
    let order = StartTrial {
        id: "a".into(),
        nodes: rows.iter().map(|row| row.0.to_owned()).collect(),
    };
    for _ in 0..2 {
        let result = start::run(&context, &order).await.unwrap().result;
        assert_eq!((result.network_nodes.len(), result.findings.len()), (1, 8));
        for finding in &result.findings {
            let problem = finding.problem.as_ref().unwrap();
            let row = rows.iter().find(|row| row.0 == problem.r#where);
            let (severity, cause) = row.map_or((Severity::Ok, ""), |row| (row.2, row.3));
            assert!(
                finding.severity() == severity && problem.cause.contains(cause),
                "{finding:?}"
            );
        }
    }
    let job =
        |name: &str| format!("/apis/batch/v1/namespaces/kube-system/jobs/quorate-check-{name}");
    let bound = |name: &str| api.get(&job(name))["spec"]["template"]["spec"]["nodeName"].clone();
    assert_eq!([bound("a-0"), bound("a-1")], [json!("good"), json!(null)]);

    api.put(&job("b-0"), jobs::job("b", "b", "good", "a/pause:3"));
    for _ in 0..2 {
        jobs::end(&context, &EndTrial { id: "a".into() })
            .await
            .unwrap();
        let mut left = api.all();
        left.retain(|_, object| object["metadata"]["labels"].is_object());
        assert_eq!(Vec::from_iter(left.into_keys()), [job("b-0")]);
    }
}
