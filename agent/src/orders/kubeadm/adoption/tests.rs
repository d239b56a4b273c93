use super::*;
use crate::kubernetes::testing;
use crate::orders::testing::{context_on, store_ca};
use crate::paths::Paths;
use crate::testing::fixtures::node_named;
use crate::testing::temp_root::{temp_paths, write_private};
use quorate_proto::v1::NodeConfig;
use serde_json::json;
use std::time::SystemTime;

const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const ETCD: &str = "/etc/kubernetes/manifests/etcd.yaml";

fn pod(flags: &str) -> String {
    let flags = Vec::from_iter(flags.split(' '));
    json!({"kind": "Pod", "spec": {"containers": [{"command": flags}]}}).to_string()
}

fn control_plane(paths: &Paths) -> NodeConfig {
    let server =
        "--advertise-address=10.0.0.1 --secure-port=6443 --etcd-servers=https://127.0.0.1:2379";
    write_private(paths, API_SERVER, &pod(server));
    let etcd = "--name=n1 --initial-advertise-peer-urls=https://10.0.0.1:2380";
    write_private(paths, ETCD, &pod(etcd));
    for name in ["ca", "front-proxy-ca", "etcd/ca"] {
        store_ca(paths, name, SystemTime::now());
    }
    node::identify(paths, &node_named("n1")).unwrap()
}

#[test]
fn a_control_plane_with_a_garbled_manifest_is_not_taken_for_a_worker() {
    let (_root, paths) = temp_paths();
    write_private(&paths, API_SERVER, "spec: [");
    let refusal = node::identify(&paths, &node_named("n1")).unwrap_err();
    assert_eq!(refusal.code, "refused-adoption");
}

#[tokio::test]
async fn each_thing_that_cannot_be_kept_is_one_refusal() {
    const FLAGS: &str = "/var/lib/kubelet/kubeadm-flags.env";
    let external = pod("--etcd-servers=https://10.0.0.9:2379");
    let other_port = pod("--etcd-servers=https://10.0.0.1:2379 --secure-port=443");
    let other_url = pod("--name=n1 --initial-advertise-peer-urls=https://10.9.0.1:2380");
    let crio = "A=\"--container-runtime-endpoint=unix:///run/crio/crio.sock\"".to_owned();
    // A file without a text is removed.
    for (file, text, expected) in [
        ("/etc/kubernetes/pki/ca.key", None, "ca.key is missing"),
        (API_SERVER, Some(external), "etcd does not run"),
        (API_SERVER, Some(other_port), "port 443"),
        (ETCD, Some(other_url), "10.9.0.1"),
        (FLAGS, Some(crio), "crio.sock"),
    ] {
        let (_root, paths) = temp_paths();
        let node = control_plane(&paths);
        assert_eq!((node.member, node.address.as_str()), (true, "10.0.0.1"));
        assert_eq!(node::refusals(&paths, &node).await.unwrap(), []);
        match text {
            Some(text) => write_private(&paths, file, &text),
            None => files::remove(&paths.at(file)).unwrap(),
        }
        let found = node::refusals(&paths, &node).await.unwrap();
        assert!(
            found.len() == 1 && found[0].what.contains(expected),
            "{found:?}"
        );
    }
}

#[test]
fn timers_cron_jobs_and_static_pods_are_named() {
    let (_root, paths) = temp_paths();
    control_plane(&paths);
    for (file, text) in [
        (
            "/etc/systemd/system/timers.target.wants/k8s-certs-renew.timer",
            "",
        ),
        (
            "/etc/systemd/system/k8s-certs-renew.service",
            "ExecStart=/usr/local/bin/k8s-certs-renew.sh",
        ),
        ("/etc/systemd/system/timers.target.wants/certbot.timer", ""),
        (
            "/etc/systemd/system/certbot.service",
            "ExecStart=certbot renew",
        ),
        (
            "/etc/cron.d/off",
            "# 0 0 * * * root kubeadm certs renew all",
        ),
        ("/etc/crontab", "0 0 * * * root kubeadm certs renew all"),
        ("/etc/kubernetes/manifests/kube-vip.yaml", ""),
    ] {
        write_private(&paths, file, text);
    }
    let found = others::on_node(&paths);
    let expected = ["k8s-certs-renew.timer", "/etc/crontab", "kube-vip ("];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(
        found
            .iter()
            .zip(expected)
            .all(|(it, part)| it.contains(part)),
        "{found:?}"
    );
}

#[test]
fn a_control_plane_without_its_taint_is_also_a_worker() {
    let mut object = json!({
        "metadata": {"name": "n1", "labels": {"node-role.kubernetes.io/control-plane": "", "own": "x", "topology.kubernetes.io/zone": "a"}},
        "status": {"addresses": [{"type": "Hostname", "address": "n1"}, {"type": "InternalIP", "address": "10.0.0.1"}]},
    });
    let node = cluster::node_of(&testing::object(object.clone()));
    assert_eq!(
        (node.member, node.worker, &*node.zone, &*node.address),
        (true, true, "a", "10.0.0.1")
    );
    assert!(node.labels.is_empty(), "the user's labels stay the user's");
    object["spec"]["taints"] = json!([crate::kubeadm::control_plane_role::default_taint()]);
    assert!(!cluster::node_of(&testing::object(object.clone())).worker);
}

/// The context and the order that adopt `node`.
fn adoption_of(paths: &Paths, node: NodeConfig) -> (Context, Adopt) {
    let context = context_on(paths, node);
    let order = Adopt {
        found: context.order.cluster.clone(),
        ca_hash: "sha256:other".into(),
        install: "i".into(),
        ..Adopt::default()
    };
    (context, order)
}

#[tokio::test]
async fn a_machine_with_another_ca_is_not_marked() {
    let (_root, paths) = temp_paths();
    let (context, order) = adoption_of(&paths, control_plane(&paths));
    let problem = adopt(&context, &order).await.err().unwrap();
    assert_eq!(problem.code, "node-occupied");
    assert!(!context.paths.markers().exists());
}

/// A Kubernetes node needs kubeadm, so only the host tests repeat its adoption.
#[tokio::main(flavor = "current_thread")]
pub async fn adopting_twice_records_the_same_markers() {
    let (_root, paths) = temp_paths();
    markers::update(&paths, |markers| markers.load_balancer = "kept".into()).unwrap();
    let node = NodeConfig {
        load_balancer: true,
        ..NodeConfig::default()
    };
    let (context, order) = adoption_of(&paths, node);
    for _ in 0..2 {
        adopt(&context, &order).await.unwrap();
        let markers = markers::load(&context.paths).unwrap();
        assert_eq!(
            (
                &*markers.install,
                &*markers.load_balancer,
                &*markers.cluster_id
            ),
            ("i", "kept", "")
        );
    }
}
