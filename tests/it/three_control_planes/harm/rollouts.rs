//! Operations that go through all nodes, while the applications have visitors.

use crate::support::expect::{ensure_cordoned, ensure_says, says};
use crate::support::fleets::{FORM, SOON, edit};
use crate::support::production::{Production, firewall};
use crate::support::traffic::without_failed_requests_at;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::virtual_ip;
use std::net::TcpStream;
use std::time::{Duration, Instant};

const KUBELET_PORT: u16 = 10250;
/// Half of what systemd waits for a container or a shim that ignores SIGTERM.
const SHUTDOWN: Duration = Duration::from_secs(45);

/// It has no budget. An evicted replica starts only once its node is back, and is ready later than the next drain could begin.
const SLOW: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: slow}
spec:
  replicas: 3
  selector: {matchLabels: {app: slow}}
  template:
    metadata: {labels: {app: slow}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {node-role.kubernetes.io/control-plane: ''}
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: slow}}}]}}
      containers:
        - {name: web, image: 'lab.example/busybox:1', command: [httpd, -f, -p, '8000'], readinessProbe: {tcpSocket: {port: 8000}, initialDelaySeconds: 12, periodSeconds: 2}}
";

/// A step of a workflow, and a budget like that of a database's operator.
const WORKFLOW: &str = "
apiVersion: v1
kind: Pod
metadata:
  name: workflow
  ownerReferences: [{apiVersion: v1, kind: Service, name: shop, uid: OWNER, controller: true}]
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers: [{name: step, image: 'lab.example/busybox:1', command: [httpd, -f, -p, '8000']}]
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: ledger}, spec: {maxUnavailable: 0, selector: {matchLabels: {app: ledger}}}}
";

pub fn all_nodes_reboot_unnoticed(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let slow_is_ready = || {
        eventually(SOON, "the slow replicas", || {
            Ok((cluster.ready_pods("slow")?.len() == 3).then_some(()))
        })
    };
    cluster.apply_manifest(SLOW)?;
    // The lab shortens systemd's timeout. This restores the usual one until the next boot.
    let usual = "mkdir -p /run/systemd/system.conf.d && printf '[Manager]\\nDefaultTimeoutStopSec=90s\\n' >/run/systemd/system.conf.d/usual.conf && systemctl daemon-reload";
    for host in &fleet.nodes {
        host.run_within(SOON, ["sh", "-c", usual])?.or_fail(usual)?;
    }
    slow_is_ready()?;
    firewall::open(fleet, KUBELET_PORT)?;
    cluster.may_restart(&["/"], "every node reboots");
    without_failed_requests_at(fleet, &virtual_ip::api(), || {
        cluster.quorate(&["node", "reboot", "--all", "--yes", "--no-wait"])?;
        let operation = fleet.newest_operation()?;
        fleet.nodes.iter().try_for_each(|_| boot_next(cluster))?;
        fleet.wait_coordinator()?;
        fleet.wait_operation(&operation, FORM).map(drop)
    })?;

    // A successor is created when its predecessor is evicted.
    let times = r#"-o=jsonpath={range .items[*]}{.metadata.creationTimestamp} {.status.conditions[?(@.type=="Ready")].lastTransitionTime} {end}"#;
    let times = cluster.kubectl(&[
        "get",
        "pods",
        "-l",
        "app=slow",
        "--sort-by=.metadata.creationTimestamp",
        times,
    ])?;
    let ready = cluster.ready_pods("slow")?;
    cluster.kubectl(&["delete", "deployment", "slow"])?;
    ensure!(
        ready.len() >= 2 && times.split_whitespace().is_sorted(),
        "a replica was evicted before the previous one was ready: {times}"
    );
    Ok(())
}

/// A lab host powers off when it reboots itself, so this boots it again, as its firmware would.
fn boot_next(cluster: &Production) -> Result<()> {
    let lab = &cluster.fleet.lab;
    let nodes = &cluster.fleet.nodes;
    let mut kubelets_ran = Instant::now();
    let host = eventually(3 * SOON, "a node to power off", || {
        let listens =
            |address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok();
        if lab.beside_hosts(|| {
            nodes
                .iter()
                .all(|host| listens((host.ip(), KUBELET_PORT).into()))
        })? {
            kubelets_ran = Instant::now();
        }
        Ok(nodes.iter().find(|host| !host.running()))
    })?;
    let took = kubelets_ran.elapsed();
    println!("{host} was off {took:.0?} after its kubelet had stopped");
    host.boot()?;
    ensure!(took < SHUTDOWN, "{host} took {took:.0?} to shut down");
    let taints = cluster.kubectl(&["get", "nodes", "-o=jsonpath={..taints[*].key}"])?;
    ensure!(!taints.contains("out-of-service"), "{host} counts as dead");
    Ok(())
}

/// The test plays the ledger's operator, which opens its budget when it sees the cordon.
pub fn a_key_rotation_drains_and_spares_a_workflow(cluster: &Production) -> Result<()> {
    let owner = cluster.kubectl(&["get", "service", "shop", "-o=jsonpath={.metadata.uid}"])?;
    cluster.apply_manifest(&WORKFLOW.replace("OWNER", owner.trim()))?;
    let workflow_runs = || cluster.kubectl(&["wait", "pod/workflow", "--for=condition=Ready"]);
    workflow_runs()?;
    let (_, node) = cluster.ready_pods("ledger")?.pop().context("no ledger")?;
    let on_node = format!("--field-selector=spec.nodeName={node}");
    let proxy = || {
        cluster.kubectl(&[
            "get",
            "pods",
            "-n",
            "kube-system",
            "-l",
            "k8s-app=kube-proxy",
            &on_node,
            "-o=name",
        ])
    };
    let old_proxy = proxy()?;

    cluster.may_restart(&["/"], "the pods read the new CA");
    let rotate = "certificates rotate --key kubernetes-ca --yes --no-wait";
    says(&cluster.fleet, rotate, 0, &["default/workflow"])?;
    let operation = cluster.fleet.newest_operation()?;
    cluster
        .fleet
        .during_operation(FORM, "the cordon of the ledger's node", || {
            let cordoned =
                cluster.kubectl(&["get", "node", &node, "-o=jsonpath={.spec.unschedulable}"]);
            Ok(cordoned.is_ok_and(|text| text.trim() == "true"))
        })?;
    std::thread::sleep(Duration::from_secs(5));
    ensure!(
        proxy()? == old_proxy,
        "kube-proxy restarted before the drain had ended"
    );
    cluster.kubectl(&["delete", "pdb", "ledger"])?;
    cluster.fleet.wait_operation(&operation, FORM)?;

    ensure!(proxy()? != old_proxy, "kube-proxy has not restarted");
    ensure_cordoned(cluster.alive()?, &[])?;
    workflow_runs().context("the workflow's pod was not left alone")?;
    cluster.kubectl(&["delete", "pod", "workflow"])?;
    cluster
        .quorate(&["certificates", "rotate", "--rollback", "--yes"])
        .map(drop)
}

/// The storage check passes only while the node is not cordoned, and the drain lasts longer than a pass is valid.
pub fn a_refusal_after_the_drain_ends_the_reboot(cluster: &Production) -> Result<()> {
    const CHECK: &str = r#"
storage:
  check: {command: [/bin/sh, -c, 'echo a replica is missing; ! kubectl --kubeconfig /etc/kubernetes/admin.conf get node "$QUORATE_NODE" | grep -q SchedulingDisabled']}
"#;
    let fleet = &cluster.fleet;
    let original = cluster.fleet.applied()?;
    cluster.may_restart(
        &["n3/default/", "coredns", "traefik", "slow"],
        "n3 is drained",
    );
    cluster.apply_manifest(&SLOW.replace("GracePeriodSeconds: 1", "GracePeriodSeconds: 35"))?;
    fleet.apply(&edit(&original, "\nstorage:\n", CHECK)?, FORM)?;
    cluster.kubectl(&["rollout", "status", "deployment/slow"])?;
    let reboot =
        cluster.quorate_output(&["node", "reboot", "n3", "--yes"], Duration::from_secs(420))?;
    println!("{}", reboot.printed());
    ensure_says(&reboot, 1, &["a replica is missing"])?;
    eventually(SOON, "the uncordon", || {
        ensure_cordoned(cluster.alive()?, &[]).map(Some)
    })?;
    cluster.kubectl(&["delete", "deployment", "slow", "--cascade=foreground"])?;
    fleet.apply(&original, FORM).map(drop)
}
