//! Cases for kubeadm nodes, from installation to reset.

use super::fake_machine::NO_SWAP;
use super::harness::{Case, TestEnv, case};
use crate::kubeadm::layout::SHARED_KEYS;
use crate::kubernetes::kubeconfig::with_server;
use crate::kubernetes::objects::{kubeadm_config, nodes};
use crate::kubernetes::testing::kubeconfig_for;
use crate::orders::testing::{binary_artifact, endpoint_at};
use crate::testing::fixtures::member_at;
use quorate_pki::Ca;
use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ArtifactKind, ArtifactRef, ContainerdConfig, CreateCa, FinishMember, Init, Install, JoinWorker,
    PrepareMember, Reset, SetEtcdServers, SetNodeEndpoint, StartMember, StopNode, StopServing,
};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::time::{Duration, SystemTime};

const KUBELET: &str = "kubelet.service";
const CONTAINERD: &str = "containerd.service";
/// Installed packages in the output format of dpkg-query.
const CONTAINERD_ALONE: &str = "containerd\t1.7.24-1\tinstall\tinstalled\t\n";
const ALL_PACKAGES: &str = "\
containerd\t1.7.24-1\tinstall\tinstalled\t
kubeadm\t1.33.13-1.1\tinstall\tinstalled\t
kubectl\t1.33.13-1.1\tinstall\tinstalled\t
kubelet\t1.33.13-1.1\tinstall\tinstalled\t
";
const OLD: &str = "https://old:6443";
const EXTERNAL_ETCD: &str = "https://10.0.0.9:2379";

fn worker(mut case: Case) -> Case {
    (case.node.member, case.node.worker) = (false, true);
    case
}

fn install(artifacts: Vec<ArtifactRef>, setup: fn(&TestEnv<'_>)) -> Case {
    let order = Install {
        digest: "d".into(),
        packages: vec!["containerd".into()],
        artifacts,
        containerd: Some(ContainerdConfig {
            systemd_cgroup: true,
            ..ContainerdConfig::default()
        }),
        ..Install::default()
    };
    worker(case(Kubeadm, Action::Install(order), setup))
}

pub fn has_kernel(env: &TestEnv<'_>) {
    env.write("/proc/filesystems", "nodev\toverlay\n");
    env.write("/proc/sys/net/bridge/bridge-nf-call-iptables", "0\n");
    env.write("/proc/sys/net/ipv4/ip_forward", "0\n");
    env.runs(CONTAINERD);
}

/// Sets up a host with the packages, swap in fstab, and an existing containerd configuration.
fn has_packages(env: &TestEnv<'_>) {
    env.machine().packages = ALL_PACKAGES;
    env.write("/run/systemd/system/there", "");
    env.write("/etc/fstab", "/dev/sda2 none swap sw 0 0\n");
    let drop_in = "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf";
    env.write(drop_in, "[Service]\n");
    env.write("/etc/containerd/config.toml", "version = 2\n");
    has_kernel(env);
}

/// Swap is on.
pub fn install_beside_packages() -> Case {
    install(Vec::new(), |env| {
        has_packages(env);
        let swaps = format!("{NO_SWAP}/dev/sda2 partition 1 0 -2\n");
        env.write("/proc/swaps", &swaps);
    })
}

/// An administrator has turned swap off by hand, as kubeadm's guide recommends.
pub fn install_beside_swap_that_is_off() -> Case {
    install(Vec::new(), has_packages)
}

/// Installs from delivered binaries and an image archive.
pub fn install_artifacts() -> Case {
    let program = |name: &str| ArtifactRef {
        digest: format!("sha256:{}", hex::encode(Sha256::digest(name))),
        ..binary_artifact(name)
    };
    let image = ArtifactRef {
        digest: "sha256:0a".into(),
        name: "pause.tar".into(),
        kind: ArtifactKind::Image as i32,
        images: vec!["registry.k8s.io/pause:3.10".into()],
        ..ArtifactRef::default()
    };
    let [kubeadm, kubelet, kubectl] = ["kubeadm", "kubelet", "kubectl"].map(program);
    install(vec![kubeadm, kubelet, kubectl, image], |env| {
        env.machine().packages = CONTAINERD_ALONE;
        has_kernel(env);
    })
}

pub fn create_ca() -> Case {
    let order = CreateCa { digest: "d".into() };
    case(Kubeadm, Action::CreateCa(order), |_| {})
}

pub fn prepare_member() -> Case {
    let files = SHARED_KEYS.map(|name| (name, "of the cluster\n"));
    let order = PrepareMember { digest: "d".into() };
    case(Kubeadm, Action::PrepareMember(order), |_| {}).with_files(&files)
}

pub fn init() -> Case {
    let order = Init {
        digest: "d".into(),
        until_etcd: true,
    };
    case(Kubeadm, Action::Init(order), |env| env.belongs(|_| {}))
}

pub fn start_member() -> Case {
    let order = StartMember {
        member_id: 7,
        initial_cluster: vec![member_at("n1", "https://10.0.0.1:2380")],
    };
    case(Kubeadm, Action::StartMember(order), is_prepared)
}

pub fn finish_member() -> Case {
    let order = FinishMember { digest: "d".into() };
    case(Kubeadm, Action::FinishMember(order), |env| {
        is_prepared(env);
        env.control_plane();
        env.api.put("/readyz", json!("ok"));
        let node = json!({"metadata": {"name": "n1"}, "spec": {}});
        env.api.put(&nodes::node_path("n1"), node);
    })
}

fn is_prepared(env: &TestEnv<'_>) {
    env.belongs(|markers| markers.prepared = "d".to_owned());
    env.runs(KUBELET);
}

/// A join that is killed before its marker is written is reset and repeated, because kubeadm refuses to join twice.
pub fn join_worker() -> Case {
    let order = JoinWorker { digest: "d".into() };
    let setup = |env: &TestEnv<'_>| {
        env.runs(CONTAINERD);
        env.machine().unit(KUBELET).enabled = false;
    };
    let mut case = worker(case(Kubeadm, Action::JoinWorker(order), setup));
    case.material.get_or_insert_default().token = "abcdef.0123456789abcdef".into();
    case
}

fn runs(env: &TestEnv<'_>) {
    env.belongs(|_| {});
    for file in [
        "/etc/kubernetes/admin.conf",
        "/etc/kubernetes/kubelet.conf",
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/pki/ca.crt",
        "/etc/cni/net.d/10-flannel.conflist",
        "/var/lib/etcd/member/snap/db",
        "/var/lib/kubelet/config.yaml",
    ] {
        env.write(file, "of the cluster\n");
    }
    env.machine().containers.insert("web".to_owned());
    env.runs(CONTAINERD);
    env.runs(KUBELET);
}

pub fn reset() -> Case {
    let order = Reset {
        reason: "node removal".into(),
        ..Reset::default()
    };
    case(Kubeadm, Action::Reset(order), runs)
}

pub fn stop_node() -> Case {
    let order = StopNode {
        reason: "maintenance".into(),
    };
    worker(case(Kubeadm, Action::StopNode(order), runs))
}

/// The API server appears to stop at once, because nothing listens on its port.
pub fn stop_serving() -> Case {
    let order = StopServing {
        reason: "node removal".into(),
        for_good: false,
    };
    case(Kubeadm, Action::StopServing(order), |env| {
        runs(env);
        env.control_plane();
        let location = "/etc/kubernetes/controller-manager.conf";
        let text = std::fs::read_to_string(env.paths.at(location)).expect("written");
        env.write(location, &with_server(&text, "https://127.0.0.1:1"));
    })
}

/// Updates kubeconfigs that point to the old endpoint. One of them is read only at startup.
pub fn set_node_endpoint() -> Case {
    let order = SetNodeEndpoint {
        endpoint: endpoint_at("lb"),
        from: endpoint_at("old"),
    };
    case(Kubeadm, Action::SetNodeEndpoint(order), |env| {
        env.belongs(|_| {});
        let text = kubeconfig_for(OLD);
        for file in [
            "/etc/kubernetes/admin.conf",
            "/etc/kubernetes/scheduler.conf",
            "/root/.kube/config",
        ] {
            env.write(file, &text);
        }
    })
}

pub fn configure_local_proxy() -> Case {
    let order = Action::ConfigureLocalProxy(super::etcd::balancer_order());
    case(Kubeadm, order, |_| {})
}

pub fn remove_local_proxy() -> Case {
    let order = Action::ConfigureLocalProxy(Default::default());
    case(Kubeadm, order, |env| {
        env.belongs(|markers| markers.local_proxy = "d".into());
        env.write("/etc/quorate/local-proxy.cfg", "global\n");
        env.write(
            "/etc/systemd/system/quorate-local-proxy.service",
            "[Unit]\n",
        );
        env.runs("quorate-local-proxy.service");
    })
}

/// With external etcd, the first control plane receives only the etcd CA.
pub fn prepare_first_control_plane() -> Case {
    let ca = Ca::create("etcd", Duration::from_secs(3_600), SystemTime::now()).expect("a CA");
    Case {
        etcd_servers: vec![EXTERNAL_ETCD.into()],
        ..prepare_member().with_files(&[("ca.crt", ca.cert_pem()), ("ca.key", ca.key_pem())])
    }
}

/// A recovery has set the manifests aside.
pub fn set_etcd_servers() -> Case {
    let setup = |env: &TestEnv<'_>| {
        is_prepared(env);
        env.control_plane();
        env.write("/etc/kubernetes/pki/ca.crt", "");
        env.write("/etc/kubernetes/manifests/.keep", "");
        env.write(
            "/etc/kubernetes/tmp/kube-apiserver.yaml",
            "- --etcd-servers=https://old:2379\n",
        );
        env.write("/etc/kubernetes/tmp/kube-scheduler.yaml", "kind: Pod\n");
        env.api.put("/readyz", json!("ok"));
        let data = json!({"ClusterConfiguration": "etcd: {external: {endpoints: [old]}}\n"});
        env.api.put(
            kubeadm_config::PATH,
            json!({"metadata": {"name": "x"}, "data": data}),
        );
    };
    Case {
        etcd_servers: vec![EXTERNAL_ETCD.into()],
        ..case(Kubeadm, Action::SetEtcdServers(SetEtcdServers {}), setup)
    }
}
