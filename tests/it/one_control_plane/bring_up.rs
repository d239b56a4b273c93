//! Components fail to start, one after another. Each time `apply` must explain why, and the correction must succeed.

use crate::support::expect::{all_ready, checked, ensure_says};
use crate::support::fleets::{CLUSTER, FORM, SOON, cluster_configuration, sh};
use crate::support::recovery::{
    has_config_map, kubectl_retried, recover, recovery_plan, snapshot_on,
};
use anyhow::{Result, ensure};
use jiff::Timestamp;
use quorate_tests::kit::{self, BUSYBOX};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use serde_json::json;
use std::process::Command;

const EXPORTED: &str = "/root/exported.db";
const POLICY_FILE: &str = "/etc/kubernetes/audit/policy.yaml";
const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]\n";
/// The API server needs a file of the host, and etcd's database is small enough to fill.
const SETTINGS: &str = "\
apiServer:
  extraArgs: [{name: audit-policy-file, value: /etc/kubernetes/audit/policy.yaml}]
  extraVolumes: [{name: audit, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, pathType: DirectoryOrCreate}]
etcd: {local: {extraArgs: [{name: quota-backend-bytes, value: '33554432'}]}}
";
/// The coordinator would otherwise clear the alarm of the full database before the snapshot is taken.
const NO_REPAIRS: &str = "maintenance: {autoRepair: false}\n";
const WITHOUT_ADDONS: &str = "dns: {disabled: true}\nproxy: {disabled: true}\n";
const BAD_KUBELET: &str = "\
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
nodeRegistration: {kubeletExtraArgs: [{name: no-such-flag, value: '1'}]}
";
/// A custom resource that comes before its definition.
const POOL: &str = "\
apiVersion: lab.example/v1
kind: Pool
metadata: {name: pods}
size: 1
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: pools.lab.example}
spec:
  group: lab.example
  scope: Cluster
  names: {plural: pools, kind: Pool}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}}
";

pub fn each_failed_start_is_explained_and_corrected() -> Steps<Fleet> {
    Steps::on(enrolled_hosts)
        .chain(steps![
            broken_image,
            form_without_addons,
            crashing_kubelet,
            failing_addons,
            operator_like_addons,
            invalid_audit_policy,
            full_database,
            form_again,
            add_snapshot,
        ])
        .with_checkpoints()
}

fn enrolled_hosts() -> Result<Fleet> {
    // These hosts have no etcdctl.
    let fleet = Fleet::new(Lab::open()?, &["n1", "n2", "w1"])?;
    kubernetes::add_artifacts(&fleet)?;
    fleet.write_file("addon.yaml", "")?;
    fleet.node("n1")?.write(POLICY_FILE, POLICY, 0o644)?;
    Ok(fleet)
}

/// `more` continues the ClusterConfiguration.
fn file(fleet: &Fleet, members: &[&str], workers: &[&str], more: &str) -> Result<String> {
    let documents = cluster_configuration(&format!("{SETTINGS}{more}"));
    let documents = format!("---\n{documents}").replace('\n', "\n    ");
    let text = kubernetes::file(fleet, CLUSTER, members, workers, None)?;
    let text = text.replace(kubernetes::USERS_CONFIG, &format!("    {documents}\n"));
    Ok(text.replace("[cni.yaml]", "[cni.yaml, addon.yaml]") + NO_REPAIRS)
}

/// Applies a file that has to fail with all of these words, and before a timeout would. The installation of a new node does not count.
fn fails_with(fleet: &Fleet, text: &str, words: &[&str]) -> Result<()> {
    let start = Timestamp::now();
    let output = fleet.try_apply(text, FORM)?;
    ensure_says(&output, 1, words)?;
    let printed = output.printed();
    let installed = printed.lines().rfind(|line| line.contains("  install  "));
    let installed = installed.and_then(|line| line.split(' ').next()?.parse().ok());
    let deadline = installed.unwrap_or(start) + 3 * SOON;
    ensure!(
        Timestamp::now() < deadline,
        "it failed too late:\n{printed}"
    );
    Ok(())
}

/// The archive is compressed, and the host resolves names on its loopback address.
fn broken_image(fleet: &Fleet) -> Result<()> {
    let root = tempfile::tempdir()?;
    let out = tempfile::tempdir()?;
    let program = root.path().join("usr/local/bin/kube-apiserver");
    std::fs::create_dir_all(root.path().join("usr/local/bin"))?;
    // Busybox does not know this name, and says so.
    std::os::unix::fs::symlink("/bin/busybox", program)?;
    let name = kit::image_name(&kit::folder()?, "kube-apiserver")?;
    let archive = out.path().join("broken.tar");
    kit::image::pack(&name, &[&kit::busybox()?, root.path()], &["sh"], &archive)?;
    ensure!(Command::new("gzip").arg(archive).status()?.success());
    fleet.add_artifacts(out.path())?;

    let n1 = fleet.node("n1")?;
    let resolver = n1.read("/etc/resolv.conf")?;
    n1.write("/etc/resolv.conf", "nameserver 127.0.0.1\n", 0o644)?;
    let words = ["127.0.0.1 is a loopback address", "applet not found"];
    fails_with(fleet, &file(fleet, &["n1"], &[], "")?, &words)?;
    n1.write("/etc/resolv.conf", resolver, 0o644)?;
    fleet.add_artifacts(&kit::folder()?.join("images"))
}

fn system_workloads(fleet: &Fleet) -> Result<String> {
    let list = ["-n", "kube-system", "get", "deploy,ds", "-o", "name"];
    kubectl_retried(fleet.node("n1")?, &list)
}

fn form_without_addons(fleet: &Fleet) -> Result<()> {
    let printed = fleet
        .apply(&file(fleet, &["n1"], &[], WITHOUT_ADDONS)?, FORM)?
        .stderr;
    let plan = printed.split("Quorum").next().unwrap_or_default();
    ensure!(plan.contains("add-ons"), "the plan ends early: {printed}");
    let workloads = system_workloads(fleet)?;
    ensure!(workloads == "daemonset.apps/lab-cni\n", "{workloads}");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// The same file enables DNS and kube-proxy.
fn crashing_kubelet(fleet: &Fleet) -> Result<()> {
    let bad = file(fleet, &["n1"], &["w1"], BAD_KUBELET)?;
    fails_with(fleet, &bad, &["unknown flag: --no-such-flag"])?;
    fleet.apply(&file(fleet, &["n1"], &["w1"], "")?, FORM)?;
    all_ready(fleet, &["n1", "w1"])?;
    let workloads = system_workloads(fleet)?;
    let installed = workloads.contains("coredns") && workloads.contains("kube-proxy");
    ensure!(installed, "{workloads}");
    Ok(())
}

/// A DaemonSet whose pods Kubernetes does not replace when it changes.
fn daemon_set(image: &str, script: &str) -> String {
    let container = json!({"name": "main", "image": image, "command": ["sh", "-c", script]});
    let labels = json!({"app": "addon"});
    let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [container]});
    let spec = json!({
        "selector": {"matchLabels": labels},
        "updateStrategy": {"type": "OnDelete"},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    });
    json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "addon"}, "spec": spec})
        .to_string()
}

fn failing_addons(fleet: &Fleet) -> Result<()> {
    let text = file(fleet, &["n1"], &["w1"], "")?;
    let crashes = daemon_set(BUSYBOX, "echo the licence has expired; exit 1");
    fleet.write_file("addon.yaml", &crashes)?;
    fails_with(fleet, &text, &["the licence has expired"])?;
    let lacks_secret = daemon_set(BUSYBOX, "sleep 9999").replace(
        r#""command""#,
        r#""envFrom":[{"secretRef":{"name":"licence"}}],"command""#,
    );
    fleet.write_file("addon.yaml", &lacks_secret)?;
    fails_with(fleet, &text, &[r#"secret "licence" not found"#])
}

/// Another field manager takes over a field, as Calico's operator does.
fn operator_like_addons(fleet: &Fleet) -> Result<()> {
    let (n1, text) = (fleet.node("n1")?, file(fleet, &["n1"], &["w1"], "")?);
    let addon = format!("{POOL}---\n{}", daemon_set(BUSYBOX, "sleep 9999"));
    fleet.write_file("addon.yaml", &addon)?;
    fleet.apply(&text, FORM)?;
    let patch = ["patch", "pool", "pods", "--type=merge", r#"-p={"size":2}"#];
    kubectl_retried(n1, &patch)?;
    let changed = addon.replace("size: 1", "size: 3").replace("9999", "9998");
    fleet.write_file("addon.yaml", &changed)?;
    fleet.apply(&text, FORM)?;
    let size = kubectl_retried(n1, &["get", "pool", "pods", "-o", "jsonpath={.size}"])?;
    ensure!(size == "3", "the pool's size is {size}");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// A control plane that joins keeps its own file, and gets the cluster's only if it has none.
fn invalid_audit_policy(fleet: &Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?;
    let without_rules = POLICY.replace("{level: None}", "");
    n2.write(POLICY_FILE, without_rules, 0o644)?;
    let text = file(fleet, &["n1", "n2"], &["w1"], "")?;
    fails_with(fleet, &text, &["n2", POLICY_FILE])?;
    let check = checked(fleet)?;
    let blames_user = check.contains("by hand") || check.contains("manually");
    let truthful = check.contains(POLICY_FILE) && !blames_user;
    ensure!(truthful, "{check}");
    n2.write(POLICY_FILE, POLICY, 0o644)?;
    fleet.apply(&text, FORM)?;
    all_ready(fleet, &["n1", "n2", "w1"])
}

/// The alarm is part of the snapshot, and would keep the restored etcd from accepting writes.
fn full_database(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let write = "head -c 900000 /dev/urandom >/tmp/data
        kubectl create configmap large --from-file /tmp/data --dry-run=client -o json | kubectl replace -f -";
    kubectl_retried(n1, &["create", "configmap", "large"])?;
    eventually(2 * SOON, "etcd's database to be full", || {
        let refusal = n1.run(["sh", "-c", write])?.stderr;
        Ok(refusal.contains("database space exceeded").then_some(()))
    })?;
    let (id, holder) = snapshot_on(fleet, &["n1", "n2"])?;
    fleet.quorate(&["snapshot", "export", &id, EXPORTED])?;
    recovery_plan(fleet, &["--snapshot", &id, "--from-member", &holder])?;
    recover(fleet, &format!("--snapshot {id} --from-member {holder}"))?;
    ensure!(
        has_config_map(n1, "large")?,
        "the snapshot's data is missing"
    );
    kubectl_retried(n1, &["create", "configmap", "afterwards"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// The cluster is stopped when it is reset, so its services are disabled.
fn form_again(fleet: &Fleet) -> Result<()> {
    let w1 = fleet.node("w1")?;
    sh(w1, "ip route add blackhole 10.244.200.0/26 proto bird")?;
    sh(w1, "ip link add vxlan.calico type bridge")?;
    sh(w1, "ip address add 10.244.200.1/32 dev vxlan.calico")?;
    for verb in [&["stop"][..], &["forget", "--reset"]] {
        let command = [&["cluster"], verb, &[CLUSTER, "--yes"]].concat();
        fleet.succeeds(&command, FORM)?;
    }
    let routes = w1.ok(["ip", "route"])?;
    ensure!(!routes.contains("10.244.200."), "{routes}");
    fleet.apply(&file(fleet, &["n1"], &["w1"], "")?, FORM)?;
    w1.power_cut()?;
    w1.boot()?;
    eventually(SOON, "the kubelet", || w1.pid_of("kubelet"))?;
    all_ready(fleet, &["n1", "w1"])
}

fn add_snapshot(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let count = || {
        fleet
            .json(&["snapshot", "list"])
            .map(|it| it["snapshots"].as_array().map(Vec::len))
    };
    let before = count()?;
    n1.copy_from(&fleet.coordinator, EXPORTED)?;
    n1.ok(["quorate-agent", "snapshot", EXPORTED])?;
    eventually(SOON, "the snapshot to be listed", || {
        Ok((count()? > before).then_some(()))
    })
}
