//! Machines and cluster files as users have them. quorate accepts them, and the users' own files outlive the cluster.

mod diagnosis;
mod files;

use crate::support::expect::{all_ready, checked, wait_for_texts};
use crate::support::fleets::{CLUSTER, FORM, SOON, kubernetes_fleet, sh};
use crate::support::nodes::node_command;
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes, workload};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

const MINE: &str = "This file is the user's.\n";
/// On the control plane, before quorate arrives.
const USER_FILES: [&str; 4] = [
    "/etc/kubernetes/pki/oidc-ca.pem",
    "/etc/kubernetes/audit-policy.yaml",
    "/etc/cni/net.d/99-mine.disabled",
    "/var/lib/etcd/lost+found/recovered",
];
const CONTAINERD: &str = r#"version = 2
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.nvidia]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = "/etc/containerd/mirrors"
"#;

/// It has no checkpoints, because the users' mounts and bridges do not survive a power cut.
pub fn users_machines_and_files_are_accepted_and_kept() -> Steps<Fleet> {
    Steps::on(|| kubernetes_fleet(&["n1", "w1"]))
        .prepare(steps![set_up_as_users_do])
        .each(steps![
            diagnosis::plan_names_mistakes,
            diagnosis::a_crash_is_explained,
        ])
        .prepare(steps![form])
        .each(steps![
            diagnosis::a_changed_setting_is_rolled_out,
            image_is_replaced,
            diagnosis::broken_dns_is_not_healthy,
        ])
        .chain(steps![
            settings_hold_after_a_reboot,
            volume_survives_removal
        ])
        .each(steps![user_files_survive_a_reset])
}

fn set_up_as_users_do(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w1 = fleet.node("w1")?;
    sh(
        n1,
        "mkdir -p /srv/etcd /var/lib/etcd; mount --bind /srv/etcd /var/lib/etcd",
    )?;
    for path in USER_FILES {
        n1.write(path, MINE, 0o644)?;
    }
    w1.write("/etc/containerd/config.toml", CONTAINERD, 0o644)?;
    w1.write("/etc/sysctl.conf", "net.ipv4.ip_forward=0\n", 0o644)?;
    sh(w1, "ln -sf ../sysctl.conf /etc/sysctl.d/99-sysctl.conf")?;
    sh(
        w1,
        "mkdir -p /data/kubelet; mount --bind /var/lib/kubelet /data/kubelet; umount /var/lib/kubelet; rmdir /var/lib/kubelet; ln -s /data/kubelet /var/lib/kubelet",
    )?;
    for host in [n1, w1] {
        sh(
            host,
            "ip link add docker0 type bridge; ip address add 10.1.0.1/24 dev docker0; ip link set docker0 up",
        )?;
        host.ok(["systemctl", "restart", "quorate-agent"])?;
    }
    fleet.wait_none_lost()
}

fn form(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w1 = fleet.node("w1")?;
    fleet.apply(&files::file(fleet)?, FORM)?;
    all_ready(fleet, &["n1", "w1"])?;
    user_files_are_there(n1)?;
    let manifest = n1.read_text("/etc/kubernetes/manifests/kube-apiserver.yaml")?;
    ensure!(manifest.contains("--audit-log-maxage=7"), "{manifest}");
    let containerd = w1.ok(["containerd", "config", "dump"])?;
    for kept in ["runtimes.nvidia", "/etc/containerd/mirrors"] {
        ensure!(containerd.contains(kept), "containerd lost {kept}");
    }

    // Without a --kubeconfig, as root.
    let columns =
        "custom-columns=N:metadata.name,A:status.addresses[0].address,T:spec.taints[*].key";
    let nodes = n1.ok(["kubectl", "get", "nodes", "--no-headers", "-o", columns])?;
    let expected = format!("n1 {} <none> w1 {} tier", n1.ip(), w1.ip());
    ensure!(nodes.split_whitespace().eq(expected.split(' ')), "{nodes}");

    let token = kubernetes::kubectl(n1, &["create", "token", "default"])?;
    let header = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').next().unwrap_or_default())?;
    let header: serde_json::Value = serde_json::from_slice(&header)?;
    ensure!(header["alg"] == "RS256", "{header}");
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    let check = checked(fleet)?;
    let covered = [
        "DNS",
        "KubeProxy",
        "Addons",
        "ControllerManager",
        "Scheduler",
    ];
    ensure!(
        covered.iter().all(|it| check.contains(it)) && !check.contains('×'),
        "{check}"
    );
    Ok(())
}

fn user_files_are_there(host: &Host) -> Result<()> {
    for path in USER_FILES {
        ensure!(host.read_text(path)? == MINE, "{path} has changed");
    }
    Ok(())
}

/// An archive that is added again under the same tag reaches the running nodes.
fn image_is_replaced(fleet: &Fleet) -> Result<()> {
    const IMAGE: &str = "lab.example/app:1";
    let mut digests = Vec::new();
    for content in ["first", "second"] {
        let root = tempfile::tempdir()?;
        let out = tempfile::tempdir()?;
        std::fs::write(root.path().join("content"), content)?;
        kit::image::pack(IMAGE, &[root.path()], &["app"], &out.path().join("app.tar"))?;
        fleet.add_artifacts(out.path())?;
        fleet.apply(&fleet.applied()?, FORM)?;
        let list = [
            "ctr",
            "-n",
            "k8s.io",
            "images",
            "ls",
            &format!("name=={IMAGE}"),
        ];
        let listed = fleet.node("w1")?.ok(list)?;
        let digest = listed
            .split_whitespace()
            .find(|it| it.starts_with("sha256:"));
        digests.push(
            digest
                .with_context(|| format!("w1 lacks the {content} image"))?
                .to_owned(),
        );
    }
    ensure!(digests[0] != digests[1], "w1 kept the first image");
    Ok(())
}

fn settings_hold_after_a_reboot(fleet: &Fleet) -> Result<()> {
    let w1 = fleet.node("w1")?;
    w1.power_cut()?;
    w1.boot()?;
    fleet.wait_connected("w1")?;
    eventually(SOON, "the kubelet", || w1.pid_of("kubelet"))?;
    let forwarding = w1.ok(["sysctl", "--values", "net.ipv4.ip_forward"])?;
    ensure!(forwarding.trim() == "1", "forwarding is off");

    // The network plugin turns forwarding on again whenever it starts a pod.
    wait_for_texts(SOON, &["net.ipv4.ip_forward"], || {
        w1.ok(["sysctl", "--write", "net.ipv4.ip_forward=0"])?;
        checked(fleet)
    })?;
    w1.ok(["sysctl", "--write", "net.ipv4.ip_forward=1"])?;

    let n1 = fleet.node("n1")?;
    workload::deploy(n1)?;
    workload::answer(n1).map(drop)
}

/// The volume is mounted below the kubelet's folder, which is a link, and a process keeps it busy.
fn volume_survives_removal(fleet: &Fleet) -> Result<()> {
    const MOUNT: &str = "/var/lib/kubelet/plugins/demo/globalmount";
    let w1 = fleet.node("w1")?;
    w1.write("/srv/volume/data", MINE, 0o644)?;
    w1.ok(["mkdir", "-p", MOUNT])?;
    w1.ok(["mount", "--bind", "/srv/volume", MOUNT])?;
    w1.ok(["systemd-run", "--working-directory", MOUNT, "sleep", "900"])?;
    kubernetes::kubectl(fleet.node("n1")?, &["delete", "-f", "/root/hello.yaml"])?;
    node_command(fleet, &["remove", "w1"])?;
    ensure!(
        w1.read_text("/srv/volume/data")? == MINE,
        "the volume's file has changed"
    );
    Ok(())
}

fn user_files_survive_a_reset(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    fleet.quorate(&["cluster", "forget", CLUSTER, "--reset", "--yes"])?;
    for ours in [
        "/etc/kubernetes/pki/ca.key",
        "/var/lib/etcd/member",
        "/root/.kube/config",
    ] {
        ensure!(!n1.has(ours)?, "{ours} is still there");
    }
    user_files_are_there(n1)
}
