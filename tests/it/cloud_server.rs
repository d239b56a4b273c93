//! A worker with its own kernel joins by cloud-init and reboots. The control plane is a container, because emulation is too slow for it.

use crate::support::clusters::{hide_swap, without_swap};
use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM, sh};
use crate::support::nodes::{node_command, wait_joined};
use anyhow::{Result, ensure};
use quorate_proto::v1::{Finding, Severity};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, workload};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use serde_json::Value;
use std::time::Duration;

const NODES: [&str; 2] = ["n1", "vm"];
/// Installing packages and importing images under emulation.
const JOIN: Duration = Duration::from_secs(900);
const POD: Duration = Duration::from_secs(180);

const FENCED: &str = r#"apiVersion: v1
kind: Pod
metadata: {name: fenced, annotations: {quorate.dev/fence: "true"}}
spec:
  nodeName: vm
  terminationGracePeriodSeconds: 1
  volumes: [{name: out, hostPath: {path: /run/fenced, type: DirectoryOrCreate}}]
  containers:
  - {name: idle, image: "IMAGE", command: [sleep, "9999"]}
  - name: writer
    image: "IMAGE"
    command: [sh, -c, "while :; do echo >>/out/lines; sleep 0.05; done"]
    volumeMounts: [{name: out, mountPath: /out}]
"#;

/// It has no limit, and each `dd` holds its buffer, because nothing reads its output.
const GREEDY: &str = r#"apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec:
  nodeName: vm
  restartPolicy: Never
  containers:
  - name: greedy
    image: "IMAGE"
    command: [sh, -c, "while :; do dd if=/dev/zero bs=64M count=1 | sleep 9999 & sleep 0.5; done"]
"#;

/// It has no checkpoints, because the lab cannot save a virtual machine.
pub fn joins_by_cloud_init_and_reboots_with_swap_in_fstab() -> Steps<Fleet> {
    Steps::on(without_swap)
        .prepare(steps![joins_by_cloud_init, runs_a_workload])
        .each(steps![
            a_pod_that_takes_all_memory_is_killed,
            reboots_without_swap,
            preflight_accepted_the_hostname,
            a_fenced_pod_stays_frozen_while_a_container_stops,
        ])
}

fn joins_by_cloud_init(fleet: &Fleet) -> Result<()> {
    let token = ["token", "create", "--cloud-init"];
    let worker = ["--cluster", CLUSTER, "--role", "worker"];
    let user_data = fleet.quorate(&[&token[..], &worker].concat())?;
    let vm = fleet.lab.virtual_machine("vm", &user_data)?;
    is_like_a_cloud_server(&vm)?;
    wait_joined(fleet, JOIN, &NODES)?;
    ensure!(
        swap_in_use(&vm)?.is_empty(),
        "the installation left swap on"
    );
    Ok(())
}

fn runs_a_workload(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    workload::deploy(n1)?;
    runs_a_confined_pod(n1)
}

/// Without these, the other checks would prove nothing.
fn is_like_a_cloud_server(vm: &Host) -> Result<()> {
    for (command, expected) in [
        ("cloud-init status", "status: done"),
        ("stat --file-system --format=%T /sys/fs/cgroup", "cgroup2fs"),
        ("cat /sys/module/apparmor/parameters/enabled", "Y"),
        ("cat /etc/resolv.conf", "nameserver 127.0.0.53"),
        ("ls /etc/netplan", "50-cloud-init.yaml"),
        ("cat /etc/hosts", "127.0.1.1 vm"),
    ] {
        let printed = vm.ok(command.split(' '))?;
        ensure!(printed.contains(expected), "{command}: {printed}");
    }
    ensure!(swapped_since_boot(vm)?, "fstab did not turn swap on");
    Ok(())
}

/// The pod on the virtual machine has containerd's AppArmor profile, resolves a name and serves a pod on the control plane.
fn runs_a_confined_pod(n1: &Host) -> Result<()> {
    let in_pod =
        |command: &[&str]| kubectl(n1, &[&["exec", "deployment/hello", "--"], command].concat());
    let answer = eventually(POD, "the pod to reach a service by its name", || {
        in_pod(&["timeout", "20", "wget", "-qO-", "http://hello"]).map(Some)
    })?;
    ensure!(answer.trim() == "hello from vm", "{answer}");
    let profile = in_pod(&["cat", "/proc/1/attr/current"])?;
    ensure!(
        profile.contains("(enforce)"),
        "the pod's profile: {profile}"
    );
    workload::answer(n1).map(drop)
}

/// The pods' cgroup runs out of memory before the machine does, so nothing else stalls.
fn a_pod_that_takes_all_memory_is_killed(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let vm = &fleet.lab.find("vm")?;
    let processes = || {
        sh(
            vm,
            "systemctl show --property MainPID kubelet containerd quorate-agent",
        )
    };
    let before = processes()?;
    n1.write(
        "/root/greedy.yaml",
        GREEDY.replace("IMAGE", kit::BUSYBOX),
        0o644,
    )?;
    kubectl(n1, &["apply", "-f", "/root/greedy.yaml"])?;
    let query =
        "-o=jsonpath={.status.reason} {.status.containerStatuses[0].state.terminated.reason}";
    let reason = eventually(2 * POD, "the pod to be killed", || {
        let reason = kubectl(n1, &["get", "pod/greedy", query])?;
        Ok((!reason.trim().is_empty()).then_some(reason))
    })?;
    ensure!(
        reason.contains("OOMKilled") || reason.contains("Evicted"),
        "{reason}"
    );
    let log = vm.ok(["dmesg"])?;
    ensure!(!log.contains("global_oom"), "the machine ran out of memory");
    ensure!(processes()? == before, "a service has restarted");
    kubectl(n1, &["delete", "pod/greedy"])?;
    all_ready(fleet, &NODES)?;
    runs_a_confined_pod(n1)
}

/// With cgroup v2, systemd thaws a pod's slice when it stops the scope of one of its containers.
fn a_fenced_pod_stays_frozen_while_a_container_stops(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let vm = &fleet.lab.find("vm")?;
    // Two nodes never fence.
    let w1 = fleet.lab.host("w1")?;
    hide_swap(&w1)?;
    sh(
        &w1,
        &fleet.quorate(&[
            "token",
            "create",
            "--install",
            "--cluster",
            CLUSTER,
            "--role",
            "worker",
        ])?,
    )?;
    wait_joined(fleet, JOIN, &["n1", "vm", "w1"])?;
    let text = fleet.quorate(&["cluster", "export"])?;
    fleet.apply(
        &format!("{text}deadNodes: {{policy: fence, after: 60s}}\n"),
        FORM,
    )?;
    n1.write(
        "/root/fenced.yaml",
        FENCED.replace("IMAGE", kit::BUSYBOX),
        0o644,
    )?;
    kubectl(n1, &["apply", "-f", "/root/fenced.yaml"])?;
    let written = || sh(vm, "wc -l </run/fenced/lines");
    eventually(POD, "the pod to write", || written().map(Some))?;
    let query = "-o=jsonpath={.status.containerStatuses[?(@.name=='idle')].containerID}";
    let idle = eventually(POD, "the other container", || {
        let id = kubectl(n1, &["get", "pod/fenced", query])?;
        Ok(id.strip_prefix("containerd://").map(str::to_owned))
    })?;
    let scope = format!("cri-containerd-{idle}.scope");
    let cgroup = vm.unit_property(&scope, "ControlGroup")?;

    let rule = format!("INPUT --source {} --jump DROP", n1.ip());
    sh(vm, &format!("iptables --insert {rule}"))?;
    eventually(POD, "the pod to be frozen", || {
        sh(
            vm,
            &format!("grep -x 'frozen 1' /sys/fs/cgroup{cgroup}/../cgroup.events"),
        )
        .map(Some)
    })?;
    let before = written()?;
    sh(vm, &format!("systemctl stop --no-block {scope}; sleep 5"))?;
    let after = written()?;
    sh(vm, &format!("iptables --delete {rule}"))?;
    ensure!(
        before == after,
        "the pod wrote from line {before} to {after}"
    );
    Ok(())
}

fn reboots_without_swap(fleet: &Fleet) -> Result<()> {
    let vm = &fleet.lab.find("vm")?;
    let boot_id = || vm.read_text("/proc/sys/kernel/random/boot_id");
    let before = boot_id()?;
    node_command(fleet, &["reboot", vm.name()])?;
    ensure!(boot_id()? != before, "the boot ID has not changed");
    all_ready(fleet, &NODES)?;
    let fstab = vm.read_text("/etc/fstab")?;
    let is_swap = |line: &str| line.starts_with("/dev/vdb none swap");
    ensure!(fstab.lines().any(is_swap), "the entry is gone: {fstab}");
    ensure!(swap_in_use(vm)?.is_empty(), "swap is on");
    ensure!(!swapped_since_boot(vm)?, "the boot turned swap on");
    runs_a_confined_pod(fleet.node("n1")?)
}

fn swap_in_use(vm: &Host) -> Result<String> {
    vm.ok(["swapon", "--show"])
}

fn swapped_since_boot(vm: &Host) -> Result<bool> {
    Ok(vm.ok(["dmesg"])?.contains("swap on /dev/vdb"))
}

/// Only those who watch a join see its warnings, so this reads the results that the agent has stored.
fn preflight_accepted_the_hostname(fleet: &Fleet) -> Result<()> {
    let vm = fleet.lab.find("vm")?;
    let orders = vm.ok(["sh", "-c", "cat /var/lib/quorate-agent/orders/*.json"])?;
    let mut findings = Vec::new();
    for order in serde_json::Deserializer::from_str(&orders).into_iter::<Value>() {
        let found = order?["state"]["Finished"]["result"]["findings"].take();
        let found: Option<Vec<Finding>> = serde_json::from_value(found)?;
        findings.extend(found.into_iter().flatten());
    }
    findings.retain(|it| it.name == "Hostname");
    let accepted = findings.iter().all(|it| it.severity() == Severity::Ok);
    ensure!(accepted && !findings.is_empty(), "{findings:?}");
    Ok(())
}
