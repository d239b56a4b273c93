//! A StatefulSet and a Deployment, and where they run after their node has died.

use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use std::time::Duration;

/// The documented limit from a power loss until the pods run on another node.
pub const FAILOVER: Duration = Duration::from_secs(30);
/// Time for a machine to boot, its kubelet to start and its old pods to terminate.
pub const BACK: Duration = Duration::from_secs(150);

/// A StatefulSet with a ReadWriteOnce volume, and a Deployment. There is no CSI driver: the volume is a host path, and
/// its claim ties the pod's name to it.
fn manifest(image: &str, nodes: [&str; 2]) -> String {
    let among = format!("{{key: kubernetes.io/hostname, operator: In, values: {nodes:?}}}");
    let among = format!(
        "{{requiredDuringSchedulingIgnoredDuringExecution: {{nodeSelectorTerms: [{{matchExpressions: [{among}]}}]}}}}"
    );
    let tolerates = "[{key: node-role.kubernetes.io/control-plane, operator: Exists}]";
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
      affinity: {{nodeAffinity: {among}}}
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
        nodeAffinity: {among}
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{topologyKey: kubernetes.io/hostname, labelSelector: {{matchLabels: {{app: db}}}}}}
      containers: [{{name: c, image: '{image}'}}]
"
    )
}

/// The node of each of the two pods. Fails unless both are Ready.
pub fn pod_nodes(n1: &Host) -> Result<Vec<String>> {
    let pods = kubernetes::ready_pods(n1, "app")?;
    let node_of = |app: &str| {
        let node = pods
            .iter()
            .find(|pod| pod[0] == app)
            .map(|pod| pod[2].clone());
        node.with_context(|| format!("{app} is not among the Ready pods {pods:?}"))
    };
    Ok(vec![node_of("db")?, node_of("web")?])
}

/// Starts both pods on one of two nodes. Returns that node, and the one to which they can move.
pub fn run_on_one<'a>(fleet: &Fleet, [a, b]: [&'a str; 2]) -> Result<(&'a str, &'a str)> {
    let n1 = fleet.node("n1")?;
    let text = manifest(&kubernetes::sandbox_image()?, [a, b]);
    kubernetes::apply(n1, &text)?;
    eventually(BACK, "both pods to run on one node", || {
        let nodes = pod_nodes(n1)?;
        Ok([(a, b), (b, a)].into_iter().find(|it| nodes == [it.0; 2]))
    })
}

/// The node's detail text in the status.
pub fn node_detail(fleet: &Fleet, node: &str) -> Result<String> {
    let status = fleet.status("prod")?;
    let nodes = status["nodes"].as_array().context("no nodes")?;
    let row = nodes.iter().find(|row| row["name"] == node);
    let detail = row.context("no such node")?["detail"].as_str();
    Ok(detail.unwrap_or_default().to_owned())
}

pub fn wait_untainted(fleet: &Fleet, node: &str) -> Result<()> {
    let n1 = fleet.node("n1")?;
    eventually(BACK, &format!("{node} to be untainted"), || {
        let taints =
            kubernetes::kubectl(n1, &["get", "node", node, "-o", "jsonpath={.spec.taints}"])?;
        // A control plane has a permanent taint of its own.
        ensure!(!taints.contains("node.kubernetes.io/"), "{taints}");
        let detail = node_detail(fleet, node)?;
        ensure!(detail.is_empty(), "{detail}");
        Ok(Some(()))
    })
}

/// Waits until every node has accepted the self-fencing settings.
pub fn wait_self_fencing(fleet: &Fleet) -> Result<()> {
    eventually(BACK, "all nodes to enable self-fencing", || {
        let waits = fleet.status("prod")?["waiting_on"].clone();
        ensure!(waits.as_array().is_some_and(Vec::is_empty), "{waits}");
        Ok(Some(()))
    })
}

/// The pod containers that run on the host, according to containerd.
pub fn running_containers(host: &Host) -> Result<Vec<String>> {
    let tasks = host.ok(["ctr", "--namespace", "k8s.io", "tasks", "ls"])?;
    let running = tasks.lines().filter(|line| line.contains("RUNNING"));
    Ok(running.map(str::to_owned).collect())
}
