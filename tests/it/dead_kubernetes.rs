//! Where and when pods run after Kubernetes nodes die and return.

use crate::kubernetes::{FORM, all_ready, fleet};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use serde_json::Value;
use std::time::{Duration, Instant};

/// The documented limit from a power loss until the pods run on another node.
pub const FAILOVER: Duration = Duration::from_secs(30);
/// Time for a machine to boot, its kubelet to start and its old pods to terminate.
pub const BACK: Duration = Duration::from_secs(150);

/// A StatefulSet with a ReadWriteOnce volume, and a Deployment. There is no CSI driver: the volume is a host path, and
/// its claim ties the pod's name to it.
fn workload(image: &str, on_control_planes: bool) -> String {
    let tolerates = match on_control_planes {
        true => "[{key: node-role.kubernetes.io/control-plane, operator: Exists}]",
        false => "[]",
    };
    format!(
        r"apiVersion: v1
kind: PersistentVolume
metadata: {{name: data}}
spec:
  capacity: {{storage: 1Mi}}
  accessModes: [ReadWriteOnce]
  storageClassName: lab
  hostPath: {{path: /var/lib/lab-data, type: DirectoryOrCreate}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  serviceName: db
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      tolerations: {tolerates}
      containers: [{{name: c, image: '{image}', volumeMounts: [{{name: data, mountPath: /data}}]}}]
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], storageClassName: lab, resources: {{requests: {{storage: 1Mi}}}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      tolerations: {tolerates}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{topologyKey: kubernetes.io/hostname, labelSelector: {{matchLabels: {{app: db}}}}}}
      containers: [{{name: c, image: '{image}'}}]
"
    )
}

/// The node of each of the two pods. Fails unless both are Ready.
pub fn placed(n1: &Host) -> Result<Vec<String>> {
    let list = kubernetes::kubectl(n1, &["get", "pods", "-o", "json"])?;
    let list: Value = serde_json::from_str(&list)?;
    let mut nodes = Vec::new();
    for app in ["db", "web"] {
        let pods = list["items"].as_array().context("no pods")?;
        let ready = pods.iter().find(|pod| {
            let conditions = pod["status"]["conditions"].as_array();
            let mut all = conditions.into_iter().flatten();
            pod["metadata"]["labels"]["app"] == app
                && pod["metadata"]["deletionTimestamp"].is_null()
                && all.any(|it| it["type"] == "Ready" && it["status"] == "True")
        });
        let node = ready.with_context(|| format!("{app} is not Ready: {list}"))?;
        nodes.push(
            node["spec"]["nodeName"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
        );
    }
    Ok(nodes)
}

pub fn run_on_one(fleet: &Fleet, on_control_planes: bool) -> Result<String> {
    let n1 = fleet.node("n1")?;
    let text = workload(&kubernetes::sandbox_image()?, on_control_planes);
    n1.write("/root/workload.yaml", text, 0o644)?;
    kubernetes::kubectl(n1, &["apply", "-f", "/root/workload.yaml"])?;
    eventually(BACK, "both pods to run on one node", || {
        let nodes = placed(n1)?;
        Ok((nodes[0] == nodes[1]).then(|| nodes[0].clone()))
    })
}

pub fn with_policy(text: &str, policy: &str) -> String {
    format!("{text}deadNodes: {policy}\n")
}

/// The node's detail text in the status.
pub fn detail(fleet: &Fleet, node: &str) -> Result<String> {
    let nodes = fleet.status("prod")?["nodes"].clone();
    let row = nodes
        .as_array()
        .context("no nodes")?
        .iter()
        .find(|it| it["name"] == node)
        .cloned();
    Ok(row.context("no such node")?["detail"]
        .as_str()
        .unwrap_or_default()
        .to_owned())
}

pub fn wait_untainted(fleet: &Fleet, node: &str) -> Result<()> {
    let n1 = fleet.node("n1")?;
    eventually(BACK, &format!("{node} to be untainted"), || {
        let taints =
            kubernetes::kubectl(n1, &["get", "node", node, "-o", "jsonpath={.spec.taints}"])?;
        // A control plane has a permanent taint of its own.
        ensure!(!taints.contains("node.kubernetes.io/"), "{taints}");
        let detail = detail(fleet, node)?;
        ensure!(detail.is_empty(), "{detail}");
        Ok(Some(()))
    })
}

/// Waits until both pods run on `to`, and returns the time elapsed since `since`.
pub fn moved(fleet: &Fleet, to: &str, since: Instant) -> Result<Duration> {
    let n1 = fleet.node("n1")?;
    let mut printed = Value::Null;
    eventually(FAILOVER * 2, &format!("the pods to run on {to}"), || {
        let waits = fleet.status("prod")?["waiting_on"].clone();
        if waits != printed {
            println!("{:5.1} s {waits}", since.elapsed().as_secs_f64());
            printed = waits;
        }
        let nodes = placed(n1)?;
        Ok(nodes.iter().all(|it| it == to).then(|| since.elapsed()))
    })
}

pub fn other(worker: &str) -> &'static str {
    if worker == "w1" { "w2" } else { "w1" }
}

#[test]
#[ignore = "runs in tests/run full"]
fn pods_of_a_dead_worker_run_elsewhere_within_thirty_seconds() -> Result<()> {
    let fleet = fleet(&["n1", "w1", "w2"])?;
    let text = kubernetes::file(&fleet, "prod", &["n1"], &["w1", "w2"], None)?;
    let start = Instant::now();
    fleet.apply(&with_policy(&text, "{policy: taint}"), FORM)?;
    all_ready(&fleet, &["n1", "w1", "w2"])?;
    let dies = run_on_one(&fleet, false)?;
    let lives = other(&dies);
    println!(
        "formed, and the pods run on {dies}, after {:.1} s",
        start.elapsed().as_secs_f64()
    );

    fleet.node(&dies)?.power_cut()?;
    let died = Instant::now();
    let took = moved(&fleet, lives, died)?;
    println!(
        "{dies} lost its power: its pods ran on {lives} after {:.1} s",
        took.as_secs_f64()
    );
    let printed = detail(&fleet, &dies)?;
    ensure!(printed.contains("out of service"), "{printed}");
    ensure!(took <= FAILOVER, "failover exceeded the documented limit");

    fleet.node(&dies)?.boot()?;
    wait_untainted(&fleet, &dies)?;
    println!("{dies} was untainted");
    let nodes = placed(fleet.node("n1")?)?;
    ensure!(
        nodes.iter().all(|it| it == lives),
        "they moved again: {nodes:?}"
    );

    fleet.apply(&with_policy(&text, "{policy: fence}"), FORM)?;
    partitioned_node_fences_itself(&fleet, lives, &dies)
}

/// Waits until every node has accepted the self-fencing settings.
pub fn wait_self_fencing(fleet: &Fleet) -> Result<()> {
    eventually(BACK, "all nodes to enable self-fencing", || {
        let waits = fleet.status("prod")?["waiting_on"].clone();
        ensure!(waits.as_array().is_some_and(Vec::is_empty), "{waits}");
        Ok(Some(()))
    })
}

/// A partitioned node stops its pods before they start elsewhere, so they never run twice. The same time limit applies.
fn partitioned_node_fences_itself(fleet: &Fleet, cut: &str, other: &str) -> Result<()> {
    wait_self_fencing(fleet)?;
    let (n1, host) = (fleet.node("n1")?, fleet.node(cut)?);
    ensure!(!running(host)?.is_empty(), "nothing runs on {cut}");
    host.cut()?;
    let since = Instant::now();
    let mut twice = None;
    let stopped = eventually(FAILOVER * 2, &format!("the pods on {cut} to stop"), || {
        // The order matters: a pod seen running elsewhere must not be seen here afterwards.
        let elsewhere = placed(n1).is_ok_and(|nodes| nodes.iter().any(|it| it == other));
        let here = running(host)?;
        if elsewhere && !here.is_empty() {
            twice = Some(here.clone());
        }
        ensure!(here.is_empty(), "{here:?}");
        Ok(Some(since.elapsed()))
    })?;
    ensure!(twice.is_none(), "they ran twice: {twice:?}");
    println!(
        "{cut} was cut off: its pods stopped after {:.1} s",
        stopped.as_secs_f64()
    );
    let took = moved(fleet, other, since)?;
    println!("and ran on {other} after {:.1} s", took.as_secs_f64());
    ensure!(running(host)?.is_empty(), "they run on {cut} again");
    ensure!(took <= FAILOVER, "failover exceeded the documented limit");

    // After a reboot during the partition, neither the kubelet nor any pod starts.
    host.power_cut()?;
    host.boot()?;
    eventually(BACK, "its agent to run", || {
        let agent = host.run(["systemctl", "is-active", "quorate-agent"])?;
        Ok(agent.success().then_some(()))
    })?;
    let kubelet = host.run(["systemctl", "is-active", "kubelet"])?;
    ensure!(!kubelet.success(), "its kubelet runs: {}", kubelet.stdout);
    host.heal()?;
    wait_untainted(fleet, cut)?;
    all_ready(fleet, &["n1", "w1", "w2"])?;
    println!("{cut} was untainted");
    Ok(())
}

/// The shortest `purgeAfter`, plus the time for the removal.
const PURGED: Duration = Duration::from_secs(300 + 120);

/// The policy removes a dead worker as `quorate node remove --dead` would. It keeps a second one, because too few
/// healthy workers would remain.
#[test]
#[ignore = "runs in tests/run full"]
fn a_worker_that_stays_dead_is_removed_automatically() -> Result<()> {
    let fleet = fleet(&["n1", "w1", "w2"])?;
    let text = kubernetes::file(&fleet, "prod", &["n1"], &["w1", "w2"], None)?;
    let policy = "{policy: purge, purgeAfter: 5m, minHealthyWorkers: 1}";
    fleet.apply(&with_policy(&text, policy), FORM)?;
    all_ready(&fleet, &["n1", "w1", "w2"])?;
    wait_self_fencing(&fleet)?;
    let goes = run_on_one(&fleet, false)?;
    let stays = other(&goes);
    fleet.node(&goes)?.power_cut()?;
    let died = Instant::now();
    let n1 = fleet.node("n1")?;
    eventually(PURGED, &format!("{goes} to be removed"), || {
        let nodes = kubernetes::kubectl(n1, &["get", "nodes", "-o", "name"])?;
        ensure!(!nodes.contains(&goes), "{nodes}");
        ensure!(
            detail(&fleet, &goes).is_err(),
            "the node is still in the cluster file"
        );
        Ok(Some(()))
    })?;
    let after = died.elapsed().as_secs_f64();
    println!("{goes} was removed {after:.1} s after it died");
    ensure!(after >= 300.0, "removed before purgeAfter");
    let audit = fleet.quorate(&["audit"])?;
    ensure!(audit.contains("node-remove"), "{audit}");

    fleet.node(stays)?.power_cut()?;
    eventually(
        BACK,
        &format!("the status to explain why {stays} is kept"),
        || {
            let waits = fleet.status("prod")?["waiting_on"].to_string();
            ensure!(waits.contains("0 healthy workers, 1 are needed"), "{waits}");
            Ok(Some(()))
        },
    )?;
    let taints = ["get", "node", stays, "-o", "jsonpath={.spec.taints[*].key}"];
    let taints = kubernetes::kubectl(n1, &taints)?;
    ensure!(!taints.contains("out-of-service"), "{taints}");
    fleet.node(stays)?.boot()?;
    all_ready(&fleet, &["n1", stays])?;
    comes_back(&fleet, &text, &goes, stays)
}

/// Boots the machine of a node that was removed while dead. It still has its old kubelet.
fn comes_back(fleet: &Fleet, text: &str, gone: &str, stays: &str) -> Result<()> {
    let (n1, host) = (fleet.node("n1")?, fleet.node(gone)?);
    let moved = || Ok(Some(placed(n1)?).filter(|nodes| nodes.iter().all(|it| it == stays)));
    eventually(BACK, &format!("the pods to run on {stays}"), moved)?;
    host.boot()?;
    eventually(BACK, &format!("{gone} to be listed as an orphan"), || {
        let orphans = fleet.status("prod")?["orphans"].to_string();
        ensure!(orphans.contains(&format!("the Node {gone}")), "{orphans}");
        // None of its old pods may run, under the old name or as a leftover container.
        for pod in ["db-0", "web"] {
            ensure!(!runs(host, pod)?, "{pod} runs on {gone} too");
        }
        Ok(Some(()))
    })?;
    ensure!(moved()?.is_some(), "the pods have moved again");
    let nodes = fleet.json(&["nodes"])?["nodes"].to_string();
    ensure!(nodes.contains(r#""revoked":true"#), "{nodes}");

    fleet.enroll_again(host)?;
    fleet.apply(&with_policy(text, "{policy: fence}"), FORM)?;
    all_ready(fleet, &["n1", "w1", "w2"])?;
    // Its Node object is new, so the labels must be set again.
    let label = [
        "get",
        "node",
        gone,
        "-o",
        "jsonpath={.metadata.labels.tier}",
    ];
    let label = kubernetes::kubectl(n1, &label)?;
    ensure!(label == "app", "the label of {gone} is {label:?}");
    Ok(())
}

/// Whether a pod with this name prefix has a running container on the host.
fn runs(host: &Host, pod: &str) -> Result<bool> {
    let filter = format!(r#"labels."io.kubernetes.pod.name"~=/^{pod}/"#);
    let list = ["ctr", "-n", "k8s.io", "containers", "ls", "-q", &filter];
    let containers = host.ok(list)?;
    let running = running(host)?;
    let has = |id: &str| running.iter().any(|task| task.starts_with(id));
    Ok(containers.lines().any(|id| has(id.trim())))
}

/// The pod containers that run on the host, according to containerd.
pub fn running(host: &Host) -> Result<Vec<String>> {
    let tasks = host.ok(["ctr", "--namespace", "k8s.io", "tasks", "ls"])?;
    let running = tasks.lines().filter(|line| line.contains("RUNNING"));
    Ok(running.map(str::to_owned).collect())
}
