//! Cases for orders that change Kubernetes objects from a control plane.

use super::harness::{Case, TestEnv, case};
use crate::kubernetes::objects::{kube_proxy, nodes, serving_csrs};
use crate::orders::kubeadm::approve_csrs::tests::{NAMES, SUBJECT, request};
use crate::orders::kubeadm::endpoint::tests::put_config_maps;
use crate::orders::testing::{endpoint_at, kube_proxy_pod, member};
use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ApplyManifests, ApproveServing, ConfigureNode, DeleteNode, DrainNode, InterruptJobs, Manifest,
    NodeConfig, RestartKubeProxy, SetClusterEndpoint, TaintNode, UncordonNode, UntaintNode,
    UploadConfig,
};
use serde_json::{Value, json};
use std::sync::LazyLock;

/// The node that the orders act on. They run on a different node.
const NODE: &str = "w1";
const OLD: &str = "old:6443";
const NEW: &str = "lb:6443";
const MANIFEST: &str = "kind: Deployment\nmetadata: {name: web}\n";

pub fn is_control_plane(env: &TestEnv<'_>) {
    env.belongs(|markers| {
        markers.configured_nodes.insert(NODE.into(), "old".into());
    });
    env.control_plane();
}

fn has_node(env: &TestEnv<'_>) {
    is_control_plane(env);
    let node = json!({"metadata": {"name": NODE}, "spec": {}});
    env.api.put(&nodes::node_path(NODE), node);
}

pub fn apply_manifests() -> Case {
    let order = ApplyManifests {
        digest: "d".into(),
        manifests: vec![Manifest {
            name: "web.yaml".into(),
            yaml: MANIFEST.into(),
            ..Default::default()
        }],
        wait_seconds: 60,
        ..Default::default()
    };
    case(Kubeadm, Action::ApplyManifests(order), |env| {
        is_control_plane(env);
        let scaled_down = json!({"metadata": {"name": "web"}, "spec": {"replicas": 0}});
        let path = "/apis/apps/v1/namespaces/default/deployments/web";
        env.api.put(path, scaled_down);
    })
}

/// The fake API server has no releases. The API tests repeat the order with one.
pub fn interrupt_jobs() -> Case {
    let releases = [("web".to_owned(), "default".to_owned())].into();
    case(
        Kubeadm,
        Action::InterruptJobs(InterruptJobs { releases }),
        is_control_plane,
    )
}

/// The user has removed their kubelet and kube-proxy settings.
pub fn upload_config() -> Case {
    let previous = [
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nmaxPods: 50\n",
        "apiVersion: kubeproxy.config.k8s.io/v1alpha1\nkind: KubeProxyConfiguration\nmode: ipvs\n",
    ];
    let order = UploadConfig {
        previous_documents: previous.map(String::from).into(),
    };
    case(Kubeadm, Action::UploadConfig(order), |env| {
        is_control_plane(env);
        let template = json!({"spec": {"containers": [{"name": "kube-proxy"}]}});
        let set = json!({"metadata": {}, "spec": {"template": template}});
        env.api.put(kube_proxy::DAEMON_SET, set);
    })
}

pub fn approve_serving() -> Case {
    static REQUEST: LazyLock<Value> = LazyLock::new(|| request(SUBJECT, NAMES));
    let order = ApproveServing {
        nodes: vec![member()],
        ..ApproveServing::default()
    };
    case(Kubeadm, Action::ApproveServing(order), |env| {
        is_control_plane(env);
        env.api
            .put(serving_csrs::LIST, json!({"items": [*REQUEST]}));
        let approval = format!("{}/csr-1/approval", serving_csrs::PATH);
        env.api.put(&approval, REQUEST.clone());
    })
}

pub fn configure_node() -> Case {
    let target = NodeConfig {
        name: NODE.into(),
        zone: "a".into(),
        labels: [("disk".to_owned(), "fast".to_owned())].into(),
        ..NodeConfig::default()
    };
    let order = ConfigureNode {
        digest: "d".into(),
        target: Some(target),
    };
    case(Kubeadm, Action::ConfigureNode(order), has_node)
}

pub fn delete_node() -> Case {
    let order = DeleteNode {
        name: NODE.into(),
        unwritten_only: false,
    };
    case(Kubeadm, Action::DeleteNode(order), has_node)
}

pub fn drain_node() -> Case {
    let order = DrainNode {
        name: NODE.into(),
        within_seconds: 60,
        ..DrainNode::default()
    };
    case(Kubeadm, Action::DrainNode(order), has_node)
}

pub fn uncordon_node() -> Case {
    let order = UncordonNode {
        after_removal: true,
        name: NODE.into(),
        only_temporary: false,
    };
    case(Kubeadm, Action::UncordonNode(order), |env| {
        is_control_plane(env);
        let node = json!({"metadata": {"name": NODE}, "spec": {"unschedulable": true}});
        env.api.put(&nodes::node_path(NODE), node);
    })
}

/// The node has a pod to force-delete.
pub fn taint_node() -> Case {
    let order = TaintNode {
        name: NODE.into(),
        lease_unix_us: 5_000_000,
    };
    case(Kubeadm, Action::TaintNode(order), |env| {
        has_node(env);
        let lease = json!({"metadata": {}, "spec": {"renewTime": "1970-01-01T00:00:05Z"}});
        env.api.put(&nodes::lease_path(NODE), lease);
        let pod = json!({
            "metadata": {"name": "a", "namespace": "d", "uid": "a", "ownerReferences": [{"kind": "ReplicaSet"}]},
            "spec": {},
            "status": {"phase": "Running"},
        });
        env.api.put("/api/v1/namespaces/d/pods/a", pod.clone());
        let list = json!({"items": [pod]});
        env.api.put(&nodes::pods_path(NODE), list);
    })
}

pub fn untaint_node() -> Case {
    let order = UntaintNode { name: NODE.into() };
    case(Kubeadm, Action::UntaintNode(order), |env| {
        is_control_plane(env);
        let node = json!({
            "metadata": {"name": NODE, "annotations": {nodes::TAINT_ANNOTATION: "true"}},
            "spec": {"taints": [nodes::out_of_service()]},
        });
        env.api.put(&nodes::node_path(NODE), node);
    })
}

pub fn set_cluster_endpoint() -> Case {
    let order = SetClusterEndpoint {
        endpoint: endpoint_at("lb"),
        names: vec!["lb".into()],
        drop: Vec::new(),
    };
    case(Kubeadm, Action::SetClusterEndpoint(order), |env| {
        is_control_plane(env);
        put_config_maps(env.api);
    })
}

/// The new pod already runs beside the old one.
pub fn restart_kube_proxy() -> Case {
    let order = RestartKubeProxy {
        endpoint: endpoint_at("lb"),
        nodes: vec![NODE.into()],
        stale_nodes: Vec::new(),
    };
    case(Kubeadm, Action::RestartKubeProxy(order), |env| {
        is_control_plane(env);
        let set = json!({"metadata": {"name": "kube-proxy"}, "spec": {"template": {}}});
        env.api.put(kube_proxy::DAEMON_SET, set);
        let pod = |name, endpoint| kube_proxy_pod(name, NODE, endpoint);
        let old = pod("old", OLD);
        let new = pod("new", NEW);
        let path = "/api/v1/namespaces/kube-system/pods/old";
        env.api.put(path, old.clone());
        env.api.put(kube_proxy::PODS, json!({"items": [old, new]}));
    })
}

pub fn spread_dns() -> Case {
    case(Kubeadm, Action::SpreadDns(Default::default()), |env| {
        is_control_plane(env);
        let labels = json!({"k8s-app": "kube-dns"});
        let template = json!({"metadata": {"labels": labels}, "spec": {}});
        let spec =
            json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": template});
        let path = crate::kubernetes::health::workload::Workload::coredns().path();
        env.api.put(
            &path,
            json!({"metadata": {"name": "coredns"}, "spec": spec}),
        );
    })
}
