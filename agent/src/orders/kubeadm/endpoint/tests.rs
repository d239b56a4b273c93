//! Tests the endpoint orders against a fake API server.

use super::*;
use crate::kubernetes::objects::tokens::TOKENS;
use crate::kubernetes::objects::{cluster_info, kube_proxy, kubeadm_config};
use crate::kubernetes::testing;
use crate::kubernetes::testing::FakeApi;
use crate::orders::testing::{api_in_cluster, endpoint_at, eventually, kube_proxy_pod};
use crate::testing::context::on_control_plane;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_proto::v1::{RestartKubeProxy, SetClusterEndpoint};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const OLD: &str = "10.77.0.50:6443";

fn move_all() -> SetClusterEndpoint {
    SetClusterEndpoint {
        endpoint: endpoint_at("lb.example"),
        names: vec!["lb.example".into()],
        drop: vec![],
    }
}

fn put_config_map(api: &FakeApi, path: &str, data: Value) {
    api.put(path, json!({"metadata": {"name": "x"}, "data": data}));
}

/// The ConfigMaps of a cluster at the old endpoint.
pub fn put_config_maps(api: &FakeApi) {
    let server = format!("https://{OLD}");
    let configuration = format!(
        "controlPlaneEndpoint: {OLD}\nkind: ClusterConfiguration\napiServer:\n  certSANs:\n  - 10.77.0.50\n"
    );
    let info =
        format!("clusters:\n- cluster:\n    server: {server}\n  name: \"\"\ncontexts: null\n");
    let proxy = format!(
        "clusters:\n- cluster:\n    server: {server}\n  name: d\ncontexts:\n- context: {{cluster: d, user: d}}\n  name: d\ncurrent-context: d\n"
    );
    let data = json!({"ClusterConfiguration": configuration});
    put_config_map(api, kubeadm_config::PATH, data);
    let data = json!({"kubeconfig": info, "jws-kubeconfig-aaaaaa": "old"});
    put_config_map(api, cluster_info::PATH, data);
    put_config_map(api, kube_proxy::PATH, json!({"kubeconfig.conf": proxy}));
}

async fn cluster() -> FakeApi {
    let api = api_in_cluster().await;
    put_config_maps(&api);
    let encode = |text: &str| STANDARD.encode(text);
    api.put(
        TOKENS,
        json!({"items": [{"type": "bootstrap.kubernetes.io/token", "data": {
            "token-id": encode("aaaaaa"), "usage-bootstrap-signing": encode("true"),
        }}]}),
    );
    api
}

/// Signs cluster-info, as the controller manager does.
fn sign(api: &FakeApi) {
    let mut info = api.get(cluster_info::PATH);
    info["data"]["jws-kubeconfig-aaaaaa"] = json!("new");
    api.put(cluster_info::PATH, info);
}

#[tokio::test]
async fn updates_every_object_and_waits_for_signatures() {
    let api = cluster().await;
    let context = on_control_plane(&api);
    let order = move_all();
    let work = cluster::run(&context, &order);
    let signing = async {
        let signers = || cluster_info::signer_ids(&testing::object(api.get(cluster_info::PATH)));
        eventually(async || signers().is_empty()).await;
        // The order must not proceed without the signature.
        tokio::time::sleep(Duration::from_millis(300)).await;
        let proxy = kube_proxy::endpoint(&testing::object(api.get(kube_proxy::PATH))).unwrap();
        assert_eq!(format_host_port(&proxy), OLD);
        sign(&api);
    };
    let (done, ()) = tokio::join!(work, signing);
    done.unwrap();
    let view = kubeadm_config::read(&testing::object(api.get(kubeadm_config::PATH))).unwrap();
    assert_eq!(view.endpoint, "lb.example:6443");
    assert_eq!(view.names, ["10.77.0.50", "lb.example"]);
    for location in [
        cluster_info::endpoint(&testing::object(api.get(cluster_info::PATH))),
        kube_proxy::endpoint(&testing::object(api.get(kube_proxy::PATH))),
    ] {
        assert_eq!(format_host_port(&location.unwrap()), "lb.example:6443");
    }
    // A repeated order writes nothing.
    api.before(Box::new(|method, path, _| panic!("{method} {path}")));
    cluster::run(&context, &order).await.unwrap();
}

#[tokio::test]
async fn a_concurrent_change_is_kept() {
    let api = cluster().await;
    let mut once = true;
    api.before(Box::new(move |_, path, objects| {
        if std::mem::take(&mut once) {
            let object = objects.get_mut(path).unwrap();
            object["metadata"]["resourceVersion"] = json!("77");
            object["data"]["theirs"] = json!("kept");
        }
    }));
    let order = SetClusterEndpoint {
        endpoint: None,
        drop: vec!["10.77.0.50".into()],
        ..move_all()
    };
    cluster::run(&on_control_plane(&api), &order).await.unwrap();
    let object = api.get(kubeadm_config::PATH);
    assert_eq!(object["data"]["theirs"], "kept");
    let view = kubeadm_config::read(&testing::object(object)).unwrap();
    assert_eq!(
        (view.endpoint.as_str(), view.names),
        (OLD, vec!["lb.example".to_owned()])
    );
    // Without an endpoint, the other objects are unchanged.
    let proxy = kube_proxy::endpoint(&testing::object(api.get(kube_proxy::PATH))).unwrap();
    assert_eq!(format_host_port(&proxy), OLD);
}

#[tokio::test]
async fn fails_if_cluster_info_stays_unsigned() {
    let api = cluster().await;
    let mut context = on_control_plane(&api);
    context.deadline = Instant::now() + Duration::from_millis(500);
    let problem = cluster::run(&context, &move_all()).await.err().unwrap();
    assert_eq!(problem.code, "not-ready");
    assert!(problem.cause.contains("no signature"), "{problem}");
}

#[tokio::test]
async fn kube_proxy_restarts_on_the_given_nodes() {
    let api = api_in_cluster().await;
    let order = RestartKubeProxy {
        endpoint: endpoint_at("lb.example"),
        nodes: vec!["n1".into()],
        stale_nodes: Vec::new(),
    };
    let context = on_control_plane(&api);
    // Without kube-proxy, there is nothing to do.
    restart_proxy::run(&context, &order).await.unwrap();
    let template = json!({"metadata": {"annotations": {}}});
    api.put(
        kube_proxy::DAEMON_SET,
        json!({
            "metadata": {"generation": 1}, "spec": {"template": template},
            "status": {"observedGeneration": 1},
        }),
    );
    let pod = |name, endpoint| kube_proxy_pod(name, "n1", endpoint);

    let path = "/api/v1/namespaces/kube-system/pods/old";
    api.put(path, pod("old", ""));
    api.put(kube_proxy::PODS, json!({"items": [pod("old", "")]}));
    // Simulate the DaemonSet controller.
    let new = pod("new", "lb.example:6443");
    api.before(Box::new(move |method, at, objects| {
        if *method == hyper::Method::DELETE {
            assert_eq!(at, path);
            let list = json!({"items": [new.clone()]});
            objects.insert(kube_proxy::PODS.to_owned(), list);
        }
    }));
    restart_proxy::run(&context, &order).await.unwrap();
    let patched = testing::object(api.get(kube_proxy::DAEMON_SET));
    assert_eq!(
        kube_proxy::template_endpoint(&patched),
        Some("lb.example:6443")
    );
    assert_eq!(api.get(path), Value::Null);
    api.before(Box::new(|method, path, _| panic!("{method} {path}")));
    restart_proxy::run(&context, &order).await.unwrap();
}
