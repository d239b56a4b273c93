//! Cases for kubeadm nodes, from installation to reset.

use super::fake_machine::NO_SWAP;
use super::harness::{Case, World, case};
use crate::kube::kubeconfig::with_server;
use crate::kube::objects::nodes;
use crate::kube::testing::kubeconfig_for;
use crate::kubeadm::layout::SHARED_KEYS;
use quorate_proto::v1::Distribution::Kubeadm;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{
    ArtifactKind, ArtifactRef, ContainerdConfig, CreateAuthority, Endpoint, FinishMember, Init,
    Install, JoinMaterial, JoinWorker, MemberAddress, PrepareMember, Reset, SetNodeEndpoint,
    StartMember, StopNode, StopServing,
};
use serde_json::json;
use sha2::{Digest, Sha256};

const KUBELET: &str = "kubelet.service";
const CONTAINERD: &str = "containerd.service";
/// As dpkg-query lists what is installed.
const CONTAINERD_ALONE: &str = "containerd\t1.7.24-1\tinstall\tinstalled\t\n";
const ALL_PACKAGES: &str = "\
containerd\t1.7.24-1\tinstall\tinstalled\t
kubeadm\t1.33.13-1.1\tinstall\tinstalled\t
kubectl\t1.33.13-1.1\tinstall\tinstalled\t
kubelet\t1.33.13-1.1\tinstall\tinstalled\t
";
const OLD: &str = "https://old:6443";

fn worker(mut case: Case) -> Case {
    (case.node.member, case.node.worker) = (false, true);
    case
}

fn install(artifacts: Vec<ArtifactRef>, there: fn(&World<'_>)) -> Case {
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
    worker(case(Kubeadm, Action::Install(order), there))
}

fn has_kernel(world: &World<'_>) {
    world.write("/proc/filesystems", "nodev\toverlay\n");
    world.write("/proc/sys/net/bridge/bridge-nf-call-iptables", "0\n");
    world.write("/proc/sys/net/ipv4/ip_forward", "0\n");
    world.runs(CONTAINERD);
}

/// With swap at the next boot, and with somebody's configuration of containerd.
fn has_packages(world: &World<'_>) {
    world.machine().packages = ALL_PACKAGES;
    world.write("/run/systemd/system/there", "");
    world.write("/etc/fstab", "/dev/sda2 none swap sw 0 0\n");
    let drop_in = "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf";
    world.write(drop_in, "[Service]\n");
    world.write("/etc/containerd/config.toml", "version = 2\n");
    has_kernel(world);
}

/// Swap is on.
pub fn install_beside_packages() -> Case {
    install(Vec::new(), |world| {
        has_packages(world);
        let swaps = format!("{NO_SWAP}/dev/sda2 partition 1 0 -2\n");
        world.write("/proc/swaps", &swaps);
    })
}

/// Somebody has turned swap off by hand, as kubeadm's guide says.
pub fn install_beside_swap_that_is_off() -> Case {
    install(Vec::new(), has_packages)
}

/// With programs and an image that were delivered.
pub fn install_artifacts() -> Case {
    let program = |name: &str| ArtifactRef {
        digest: format!("sha256:{}", hex::encode(Sha256::digest(name))),
        name: name.into(),
        kind: ArtifactKind::Binary as i32,
        ..ArtifactRef::default()
    };
    let image = ArtifactRef {
        digest: "sha256:0a".into(),
        name: "pause.tar".into(),
        kind: ArtifactKind::Image as i32,
        images: vec!["registry.k8s.io/pause:3.10".into()],
        ..ArtifactRef::default()
    };
    let [kubeadm, kubelet, kubectl] = ["kubeadm", "kubelet", "kubectl"].map(program);
    install(vec![kubeadm, kubelet, kubectl, image], |world| {
        world.machine().packages = CONTAINERD_ALONE;
        has_kernel(world);
    })
}

pub fn create_authority() -> Case {
    let order = CreateAuthority { digest: "d".into() };
    case(Kubeadm, Action::CreateAuthority(order), |_| {})
}

pub fn prepare_member() -> Case {
    let file = |name: &str| (name.to_owned(), b"of the cluster\n".to_vec());
    let order = PrepareMember { digest: "d".into() };
    Case {
        material: Some(JoinMaterial {
            files: SHARED_KEYS.map(file).into(),
            ..JoinMaterial::default()
        }),
        ..case(Kubeadm, Action::PrepareMember(order), |_| {})
    }
}

pub fn init() -> Case {
    let order = Init {
        digest: "d".into(),
        until_etcd: true,
    };
    case(Kubeadm, Action::Init(order), |world| world.belongs(|_| {}))
}

pub fn start_member() -> Case {
    let order = StartMember {
        member_id: 7,
        initial_cluster: vec![MemberAddress {
            name: "n1".into(),
            peer_url: "https://10.0.0.1:2380".into(),
        }],
    };
    case(Kubeadm, Action::StartMember(order), is_prepared)
}

pub fn finish_member() -> Case {
    let order = FinishMember { digest: "d".into() };
    case(Kubeadm, Action::FinishMember(order), |world| {
        is_prepared(world);
        world.control_plane();
        world.api.put("/readyz", json!("ok"));
        let node = json!({"metadata": {"name": "n1"}, "spec": {}});
        world.api.put(&nodes::node_path("n1"), node);
    })
}

fn is_prepared(world: &World<'_>) {
    world.belongs(|marks| marks.prepared = "d".to_owned());
    world.runs(KUBELET);
}

/// Killed before it is marked, a join is taken back and made anew: kubeadm does not join over an earlier one.
pub fn join_worker() -> Case {
    let order = JoinWorker { digest: "d".into() };
    let there = |world: &World<'_>| {
        world.runs(CONTAINERD);
        world.machine().unit(KUBELET).enabled = false;
    };
    let order = worker(case(Kubeadm, Action::JoinWorker(order), there));
    Case {
        material: Some(JoinMaterial {
            token: "abcdef.0123456789abcdef".into(),
            ..JoinMaterial::default()
        }),
        ..order
    }
}

fn runs(world: &World<'_>) {
    world.belongs(|_| {});
    for file in [
        "/etc/kubernetes/admin.conf",
        "/etc/kubernetes/kubelet.conf",
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/pki/ca.crt",
        "/etc/cni/net.d/10-flannel.conflist",
        "/var/lib/etcd/member/snap/db",
        "/var/lib/kubelet/config.yaml",
    ] {
        world.write(file, "of the cluster\n");
    }
    world.machine().containers.insert("web".to_owned());
    world.runs(CONTAINERD);
    world.runs(KUBELET);
}

pub fn reset() -> Case {
    let order = Reset {
        reason: "it leaves".into(),
        load_balancer: false,
    };
    case(Kubeadm, Action::Reset(order), runs)
}

pub fn stop_node() -> Case {
    let order = StopNode {
        reason: "the power goes".into(),
    };
    worker(case(Kubeadm, Action::StopNode(order), runs))
}

/// Its API server ends at once: nobody listens where it was.
pub fn stop_serving() -> Case {
    let order = StopServing {
        reason: "it leaves".into(),
        for_good: false,
    };
    case(Kubeadm, Action::StopServing(order), |world| {
        runs(world);
        world.control_plane();
        let place = "/etc/kubernetes/controller-manager.conf";
        let text = std::fs::read_to_string(world.paths.at(place)).expect("written");
        world.write(place, &with_server(&text, "https://127.0.0.1:1"));
    })
}

/// Files that lead to the endpoint, one of which is read at a start only.
pub fn set_node_endpoint() -> Case {
    let endpoint = |host: &str| {
        Some(Endpoint {
            host: host.into(),
            port: 6443,
        })
    };
    let order = SetNodeEndpoint {
        endpoint: endpoint("lb"),
        from: endpoint("old"),
    };
    case(Kubeadm, Action::SetNodeEndpoint(order), |world| {
        world.belongs(|_| {});
        let text = kubeconfig_for(OLD);
        for file in [
            "/etc/kubernetes/admin.conf",
            "/etc/kubernetes/scheduler.conf",
            "/root/.kube/config",
        ] {
            world.write(file, &text);
        }
    })
}
