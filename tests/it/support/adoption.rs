//! Makes a cluster with plain kubeadm, and adopts it.

use crate::support::expect::{ensure_says, says_nothing_to_do};
use crate::support::failover::running_containers;
use crate::support::fleets::{CLUSTER, FORM, SOON, hosts};
use crate::support::updates::ARGUMENT;
use anyhow::{Result, anyhow, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::by_hand::Role;
use quorate_tests::product::by_hand::kubeadm::Kubeadm;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, by_hand, workload};
use std::collections::BTreeSet;
use std::path::Path;
use std::thread;

pub const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";
pub const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
pub const FLAG: &str = "--request-timeout=1m30s";
const MAX_PODS: &str = "maxPods: 77";
/// What lab hosts need to pass the preflight checks.
pub const IGNORED: &str =
    "ignorePreflightErrors: [SystemVerification, KernelModules, EtcdDiskLatency, UniqueMac]\n";
/// The processes, and the files that they were started from. A child with its parent's name is left out, because it is about to
/// run another program or is a draining HAProxy worker. So is a child of the agent, which asks programs for their versions. A reload shows
/// in the newest worker.
const STATE: &str = r"ps -eo pid,ppid,comm | awk '{name[$1] = $3; parent[$1] = $2}
        END {for (id in parent) if (name[parent[id]] != name[id] && name[parent[id]] !~ /^quorate/) print id, name[id]}' |
        grep -E ' (containerd|coredns|etcd|haproxy|httpd|keepalived|kubelet|kube-[a-z]+)$' | sort
    pgrep --newest --list-name --exact haproxy
    find /etc/kubernetes /etc/containerd /etc/haproxy /var/lib/kubelet/*.yaml /var/lib/kubelet/*.env -type f -printf '%T@ %p\n' 2>/dev/null | sort";

/// One control plane without a controlPlaneEndpoint, with a flag that was added by hand, and a worker.
pub fn plain_cluster(n1: &Host, w1: &Host, folder: &Path) -> Result<()> {
    let kubeadm = thread::scope(|scope| {
        let worker = scope.spawn(|| by_hand::prepare(w1, folder, Role::Worker));
        let kubeadm = init_with_edit(n1, folder);
        worker
            .join()
            .map_err(|_| anyhow!("preparing {w1} panicked"))?
            .and(kubeadm)
    })?;
    let mut join = kubeadm.begin_join(w1, Role::Worker)?;
    ensure!(join.wait(FORM)? == 0, "{}", join.printed()?);
    w1.write(
        KUBELET_CONFIG,
        format!("{}{MAX_PODS}\n", w1.read_text(KUBELET_CONFIG)?),
        0o644,
    )?;
    w1.ok(["systemctl", "restart", "kubelet"])?;
    n1.ok(["pgrep", "--full", "--", &format!("^kube-apiserver {FLAG}")])?;
    pods_settled(n1)
}

/// Edits the manifest after kubeadm has written it and before the kubelet reads it. A later edit costs a minute for the restart.
fn init_with_edit(n1: &Host, folder: &Path) -> Result<Kubeadm> {
    const DROP_IN: &str = "/run/systemd/system/kubelet.service.d";
    let script = format!(
        "grep -qe {FLAG} {MANIFEST} || sed -i '/^    - kube-apiserver$/a\\    - {FLAG}' {MANIFEST}"
    );
    n1.write("/root/edit.sh", script, 0o644)?;
    n1.ok(["mkdir", "-p", DROP_IN])?;
    n1.write(
        &format!("{DROP_IN}/edit.conf"),
        "[Service]\nExecStartPre=/bin/sh /root/edit.sh\n",
        0o644,
    )?;
    by_hand::prepare(n1, folder, Role::ControlPlane)?;
    let kubeadm = Kubeadm::init(
        n1,
        folder,
        &format!("apiServer: {{extraArgs: [{ARGUMENT}]}}\n"),
    )?;
    n1.ok(["rm", "-r", DROP_IN])?;
    n1.ok(["systemctl", "daemon-reload"])?;
    Ok(kubeadm)
}

/// The same on n1 and w1, with a running application.
pub fn plain_cluster_in_use(fleet: &Fleet, folder: &Path) -> Result<()> {
    let n1 = fleet.node("n1")?;
    plain_cluster(n1, fleet.node("w1")?, folder)?;
    workload::deploy(n1)?;
    kubectl(
        n1,
        &["rollout", "status", "deployment/hello", "--timeout=50s"],
    )?;
    pods_settled(n1)
}

pub fn adopt(fleet: &Fleet, from: &str, flags: &[&str]) -> Result<Output> {
    let command = [
        "adopt",
        CLUSTER,
        "--from",
        from,
        "--write",
        "/root/cluster.yaml",
        "--force",
    ];
    let output = fleet.quorate_output(&[&command[..], flags].concat(), FORM)?;
    println!("{}{}", output.stdout, output.stderr);
    Ok(output)
}

/// Runs `change`, and checks that it has restarted no process and written no file on these nodes.
pub fn untouched(fleet: &Fleet, names: &[&str], change: impl FnOnce() -> Result<()>) -> Result<()> {
    let state = || {
        hosts(fleet, names)?
            .iter()
            .map(|it| it.ok(["sh", "-c", STATE]))
            .collect::<Result<Vec<_>>>()
    };
    let before = state()?;
    ensure!(
        before
            .iter()
            .all(|it| it.contains(" kubelet\n") && it.contains(KUBELET_CONFIG)),
        "{before:?}"
    );
    change()?;
    for ((name, before), after) in names.iter().zip(before).zip(state()?) {
        let [before, after] = [&before, &after].map(|it| BTreeSet::from_iter(it.lines()));
        let gone = &before - &after;
        let new = &after - &before;
        ensure!(before == after, "on {name}, {gone:?} became {new:?}");
    }
    Ok(())
}

/// Waits until no pod starts or ends, which would look like a restart to [`untouched`].
pub fn pods_settled(host: &Host) -> Result<()> {
    let each = r#"{.metadata.name} {.metadata.deletionTimestamp}{.status.phase}{"\n"}"#;
    let format = format!("--output=jsonpath={{range .items[*]}}{each}{{end}}");
    eventually(FORM, "all pods to run and none to terminate", || {
        let dns = ["rollout", "status", "deployment/coredns", "--timeout=5s"];
        kubectl(host, &[&["--namespace=kube-system"], &dns[..]].concat())?;
        let pods = kubectl(host, &["get", "pods", "--all-namespaces", &format])?;
        let changing = Vec::from_iter(pods.lines().filter(|it| !it.ends_with(" Running")));
        ensure!(!pods.is_empty() && changing.is_empty(), "{changing:?}");
        Ok(Some(()))
    })
}

/// Like [`pods_settled`], for hosts that may just have booted. Kubernetes then still reports the pods from before, so containerd is asked.
/// The first host is a control plane.
pub fn pods_settled_after_boot(nodes: &[&Host]) -> Result<()> {
    // containerd has a task for each pod's sandbox, and one for each container.
    const TASKS: &str = "-o=jsonpath={.items[*].metadata.name} {.items[*].spec.containers[*].name}";
    for node in nodes {
        let on_node = format!("--field-selector=spec.nodeName={node}");
        eventually(FORM, &format!("{node} to run all its pods"), || {
            let expected = kubectl(nodes[0], &["get", "pods", "-A", &on_node, TASKS])?;
            let running = running_containers(node)?.len();
            ensure!(
                running >= expected.split_whitespace().count(),
                "{running} tasks run for {expected}"
            );
            Ok(Some(()))
        })?;
    }
    pods_settled(nodes[0])
}

/// Adopts the cluster, and applies the written file.
pub fn adopt_and_apply(fleet: &Fleet, from: &str, shown: &[&str]) -> Result<()> {
    ensure_says(&adopt(fleet, from, &["--yes"])?, 0, shown)?;
    let text = fleet.applied()?;
    println!("{text}");
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// The API server still runs with the flag that was added by hand.
pub fn ensure_flag_is_kept(n1: &Host) -> Result<()> {
    let command = format!("^kube-apiserver .*{FLAG}");
    n1.ok(["pgrep", "--full", "--", &command]).map(drop)
}
