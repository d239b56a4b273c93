//! Cases for the orders that repair and patch a node.

use super::harness::{Case, TestEnv, case};
use quorate_proto::v1::Distribution::{Etcd, Kubeadm};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{DiscardMember, PatchNode, Repair, RepairKind};

fn repair(repair: RepairKind, check: &str, setup: fn(&TestEnv<'_>)) -> Case {
    let order = Repair {
        kind: repair.to_string(),
        checks: vec![check.to_owned()],
    };
    case(Kubeadm, Action::Repair(order), setup)
}

pub fn start_services() -> Case {
    repair(RepairKind::StartServices, "Service-kubelet", |env| {
        env.belongs(|_| {})
    })
}

pub fn prepare_host() -> Case {
    repair(RepairKind::PrepareHost, "KernelSettings", |env| {
        super::kubeadm::has_kernel(env);
        env.write(
            "/var/lib/kubelet/config.yaml",
            "kind: KubeletConfiguration\n",
        );
        env.write("/etc/fstab", "/swap.img none swap sw 0 0\n");
    })
}

pub fn discard_member() -> Case {
    let order = DiscardMember { digest: "d".into() };
    case(Etcd, Action::DiscardMember(order), |env| {
        env.belongs(|markers| markers.finished = "d".to_owned());
        env.runs("etcd.service");
        env.write("/var/lib/etcd/quorate/member/snap/db", "damaged");
        env.write("/var/lib/etcd/quorate/quorate-discarded/snap/db", "older");
    })
}

pub fn patch_node() -> Case {
    case(
        Kubeadm,
        Action::PatchNode(PatchNode {
            download_only: true,
        }),
        |env| env.write("/run/reboot-required", ""),
    )
}
