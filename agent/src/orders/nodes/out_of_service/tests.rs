//! Tests the taint orders against a fake API server. Each is delivered twice, also after a kill between its effects.

use super::*;
use crate::kubernetes::testing::{FakeApi, merge};
use crate::orders::testing::{api_in_cluster, eventually};
use crate::state::markers;
use crate::testing::context::on_control_plane;
use serde_json::{Value, json};

const NODE: &str = "w1";
const LEASE: i64 = 5_000_000;

async fn run_taint(api: &FakeApi) -> Done {
    taint_in(&on_control_plane(api)).await
}

async fn taint_in(context: &Context) -> Done {
    let order = TaintNode {
        name: NODE.into(),
        lease_unix_us: LEASE,
    };
    taint(context, &order).await
}

async fn run_untaint(api: &FakeApi) {
    let order = UntaintNode { name: NODE.into() };
    untaint(&on_control_plane(api), &order).await.unwrap();
}

fn foreign() -> Value {
    json!({"key": "other", "effect": "NoSchedule"})
}

fn ours() -> Value {
    json!({"key": "node.kubernetes.io/out-of-service", "value": "nodeshutdown", "effect": "NoExecute"})
}

async fn api(taints: Value) -> FakeApi {
    let api = api_in_cluster().await;
    api.put(
        &nodes::node_path(NODE),
        json!({"metadata": {"name": NODE}, "spec": {"taints": taints}}),
    );
    renew(&api, "1970-01-01T00:00:05Z");
    api
}

fn renew(api: &FakeApi, time: &str) {
    let lease = json!({"metadata": {}, "spec": {"renewTime": time}});
    api.put(&nodes::lease_path(NODE), lease);
}

/// The code of the problem that the taint order fails with.
async fn refusal(api: &FakeApi) -> String {
    run_taint(api).await.err().unwrap().code
}

fn taints(api: &FakeApi) -> Value {
    api.get(&nodes::node_path(NODE))["spec"]["taints"].clone()
}

#[tokio::test]
async fn a_dead_node_is_tainted_once_and_untainted_once() {
    let api = api(json!([foreign()])).await;
    for _ in 0..2 {
        run_taint(&api).await.unwrap();
        assert_eq!(taints(&api), json!([foreign(), ours()]));
    }
    for _ in 0..2 {
        run_untaint(&api).await;
        assert_eq!(taints(&api), json!([foreign()]));
        let node = api.get(&nodes::node_path(NODE));
        assert!(node["metadata"]["annotations"][nodes::TAINT_ANNOTATION].is_null());
    }
}

#[tokio::test]
async fn a_live_node_is_not_tainted() {
    let api = api(json!([])).await;
    renew(&api, "1970-01-01T00:00:05.000001Z");
    assert_eq!(refusal(&api).await, "node-alive");
    assert_eq!(taints(&api), json!([]));
}

fn pod(name: &str, more: Value) -> Value {
    let mut pod = json!({"metadata": {"name": name, "namespace": "d", "uid": name, "ownerReferences": [{"kind": "ReplicaSet"}]}, "spec": {"terminationGracePeriodSeconds": 30}, "status": {"phase": "Running"}});
    merge(&mut pod, &more);
    pod
}

fn pod_path(name: &str) -> String {
    format!("/api/v1/namespaces/d/pods/{name}")
}

fn put_pods(api: &FakeApi, pods: &[Value]) {
    for pod in pods {
        api.put(
            &pod_path(pod["metadata"]["name"].as_str().unwrap()),
            pod.clone(),
        );
    }
    api.put(&nodes::pods_path(NODE), json!({"items": pods}));
}

fn is_there(api: &FakeApi, name: &str) -> bool {
    !api.get(&pod_path(name)).is_null()
}

#[tokio::test]
async fn pods_are_deleted_unless_they_tolerate_the_taint() {
    let api = api(json!([])).await;
    let tolerant = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
    put_pods(
        &api,
        &[pod("a", json!({})), pod("b", tolerant), pod("c", json!({}))],
    );
    // A newer pod with the same name.
    api.put(
        &pod_path("c"),
        pod("c", json!({"metadata": {"uid": "new"}})),
    );
    let (seen, writes) = std::sync::mpsc::channel();
    api.before(Box::new(move |method, path, objects| {
        let phase = objects
            .get(&pod_path("a"))
            .map(|it| it["status"]["phase"].clone());
        seen.send((method.clone(), path.to_owned(), phase)).unwrap();
    }));
    for _ in 0..2 {
        run_taint(&api).await.unwrap();
        assert_eq!(
            ["a", "b", "c"].map(|it| is_there(&api, it)),
            [false, true, true]
        );
    }
    let deleted: Vec<_> = writes.try_iter().filter(|it| it.0 == "DELETE").collect();
    assert_eq!(deleted[0].1, pod_path("a"));
    assert_eq!(
        deleted[0].2,
        Some(json!("Failed")),
        "the pod is marked as failed before it is deleted"
    );
}

#[tokio::test]
async fn a_pod_whose_tolerations_cannot_be_read_is_not_deleted() {
    let api = api(json!([])).await;
    put_pods(&api, &[pod("a", json!({"spec": {"tolerations": "all"}}))]);
    assert_eq!(refusal(&api).await, "cluster-object");
    assert!(is_there(&api, "a"));
}

fn stateful_pod(evicted_at: Option<&str>) -> Value {
    let owners = json!([{"kind": "StatefulSet"}]);
    let metadata = json!({"ownerReferences": owners, "deletionTimestamp": evicted_at});
    pod("db-0", json!({"metadata": metadata}))
}

#[tokio::test]
async fn a_pod_whose_name_returns_is_deleted_after_its_eviction_if_the_node_is_still_dead() {
    for has_returned in [false, true] {
        let api = api(json!([])).await;
        put_pods(&api, &[stateful_pod(None), pod("web", json!({}))]);
        let evict = async {
            eventually(async || !is_there(&api, "web")).await;
            assert!(is_there(&api, "db-0"));
            match has_returned {
                true => renew(&api, "1970-01-01T00:00:07Z"),
                false => put_pods(&api, &[stateful_pod(Some("2026-01-01T00:00:00Z"))]),
            }
        };
        let start = Instant::now();
        let (done, ()) = tokio::join!(run_taint(&api), evict);
        assert_eq!([done.is_err(), is_there(&api, "db-0")], [has_returned; 2]);
        assert!(start.elapsed() < EVICTION_TIMEOUT);
    }
}

#[tokio::test]
async fn a_terminating_pod_waits_for_the_evictions_of_each_new_taint() {
    let api = api(json!([])).await;
    let mut pods = vec![pod("web", json!({})); 9];
    pods.push(stateful_pod(Some("2026-01-01T00:00:00Z")));
    put_pods(&api, &pods);
    api.before(Box::new(|method, _, objects| {
        if method == "DELETE" {
            let node = objects.get_mut(&nodes::node_path(NODE)).unwrap();
            node["spec"]["taints"] = json!([ours(), {"key": "unreachable", "effect": "NoExecute"}]);
        }
    }));
    let start = Instant::now();
    run_taint(&api).await.unwrap();
    // The fake keeps listing all ten pods.
    assert!(!is_there(&api, "db-0") && start.elapsed() >= 2 * 10 * EVICTION_TIME);
}

#[tokio::test]
async fn a_pod_that_is_never_evicted_is_deleted_in_the_end() {
    let api = api(json!([])).await;
    put_pods(&api, &[stateful_pod(None)]);
    let mut context = on_control_plane(&api);
    context.deadline = Instant::now() + Duration::from_secs(1);
    taint_in(&context).await.unwrap();
    assert!(!is_there(&api, "db-0"));
}

/// A kubelet that returns right after the taint is set stops its pods itself, gracefully.
#[tokio::test]
async fn no_pod_is_deleted_if_the_node_returns_after_the_taint() {
    let api = api(json!([])).await;
    put_pods(&api, &[pod("a", json!({}))]);
    api.before(Box::new(move |_, path, objects| {
        if path == nodes::node_path(NODE) {
            let lease = objects.get_mut(&nodes::lease_path(NODE)).unwrap();
            lease["spec"]["renewTime"] = json!("1970-01-01T00:00:07Z");
        }
    }));
    for _ in 0..2 {
        assert_eq!(refusal(&api).await, "node-alive");
        assert!(is_there(&api, "a"));
    }
    assert_eq!(taints(&api), json!([ours()]));
}

#[tokio::test]
async fn a_retry_after_a_kill_deletes_the_remaining_pods() {
    let api = api(json!([ours()])).await;
    put_pods(&api, &[pod("a", json!({})), pod("b", json!({}))]);
    // The first attempt had already deleted one pod.
    api.remove(&pod_path("a"));
    run_taint(&api).await.unwrap();
    assert!(!is_there(&api, "b"));
}

/// The kubelet renews its lease between the read of the Node and the write, which then conflicts with another write.
#[tokio::test]
async fn the_lease_is_checked_again_after_a_conflict() {
    let api = api(json!([])).await;
    let mut first = true;
    api.before(Box::new(move |_, path, objects| {
        if std::mem::take(&mut first) {
            objects.get_mut(path).unwrap()["metadata"]["resourceVersion"] = json!("9");
            let lease = objects.get_mut(&nodes::lease_path(NODE)).unwrap();
            lease["spec"]["renewTime"] = json!("1970-01-01T00:00:07Z");
        }
    }));
    assert_eq!(refusal(&api).await, "node-alive");
    assert_eq!(taints(&api), json!([]));
}

/// The node died before its kubelet created the lease.
#[tokio::test]
async fn a_node_without_a_lease_is_judged_by_its_heartbeat() {
    let api = api(json!([])).await;
    api.remove(&nodes::lease_path(NODE));
    for (heartbeat, expected) in [
        ("1970-01-01T00:00:05Z", json!([ours()])),
        ("1970-01-01T00:00:07Z", json!([])),
    ] {
        let ready = json!({"type": "Ready", "lastHeartbeatTime": heartbeat});
        let node = json!({
            "metadata": {"name": NODE},
            "spec": {"taints": []},
            "status": {"conditions": [ready]},
        });
        api.put(&nodes::node_path(NODE), node);
        let _ = run_taint(&api).await;
        assert_eq!(taints(&api), expected, "{heartbeat}");
    }
}

#[tokio::test]
async fn a_taint_set_by_an_administrator_is_kept() {
    let api = api(json!([ours()])).await;
    run_taint(&api).await.unwrap();
    run_untaint(&api).await;
    assert_eq!(taints(&api), json!([ours()]));
}

#[tokio::test]
async fn a_deleted_node_needs_no_change() {
    let api = FakeApi::start().await;
    assert_eq!(refusal(&api).await, "not-prepared", "not in the cluster");
    markers::update(&api.paths, |markers| markers.cluster_id = "c".into()).unwrap();
    run_taint(&api).await.unwrap();
    run_untaint(&api).await;
}

#[tokio::test]
async fn reads_a_nodes_liveness() {
    let api = api(json!([ours()])).await;
    api.put(
        &nodes::pods_path(NODE),
        json!({"items": [{"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}]}),
    );
    let client = api.kube();
    let seen = nodes::read(&client, NODE).await.unwrap().unwrap();
    assert_eq!((seen.lease_unix_us, seen.ready), (LEASE, false));
    assert_eq!((seen.tainted, seen.terminating, seen.to_free), (true, 1, 1));
    assert_eq!(nodes::read(&client, "w2").await.unwrap(), None);
}
