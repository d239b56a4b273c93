//! Moves the CSI volume of a dead node, which Kubernetes alone would keep attached for six minutes. Controllers and
//! kubelets are real. The test acts as the driver's attacher, and nothing is mounted.

use crate::support::failover::{BACK, FAILOVER, wait_self_fencing, wait_untainted};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, kubernetes};
use std::time::Instant;

pub const WORKLOAD: &str = r"apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  storageClassName: lab
  csi: {driver: disks.lab.example, volumeHandle: disk}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: csi}
spec:
  serviceName: csi
  selector: {matchLabels: {app: csi}}
  template:
    metadata: {labels: {app: csi}}
    spec:
      containers: [{name: c, image: never-started, volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: lab, resources: {requests: {storage: 1Mi}}}
";

pub fn is_attached_elsewhere(fleet: &Fleet) -> Result<()> {
    wait_self_fencing(fleet)?;
    let n1 = fleet.node("n1")?;
    kubernetes::apply(n1, WORKLOAD)?;
    let dies = eventually(BACK, "the volume to be in use", || attach(n1))?;

    fleet.node(&dies)?.power_cut()?;
    let died = Instant::now();
    eventually(BACK, "the volume to be requested on another node", || {
        let nodes = attachments(n1, ".items[*].spec.nodeName")?;
        Ok((!nodes.is_empty() && !nodes.contains(&dies)).then_some(()))
    })?;
    let took = died.elapsed();
    println!("the volume left {dies} after {:.1} s", took.as_secs_f64());
    ensure!(took <= FAILOVER, "failover exceeded the documented limit");
    fleet.node(&dies)?.boot()?;
    wait_untainted(fleet, &dies)
}

fn attachments(n1: &Host, path: &str) -> Result<String> {
    kubernetes::field(n1, "volumeattachments", path)
}

/// Marks the volume as attached. Returns the node once its kubelet reports the volume in use, which prevents a detach.
pub fn attach(n1: &Host) -> Result<Option<String>> {
    let name = attachments(n1, ".items[0].metadata.name")?;
    let attached = r#"--patch={"status": {"attached": true}}"#;
    kubectl(
        n1,
        &[
            "patch",
            "volumeattachment",
            &name,
            "--subresource=status",
            attached,
        ],
    )?;
    let node = attachments(n1, ".items[0].spec.nodeName")?;
    let path = "jsonpath={.status.volumesInUse}{.status.volumesAttached}";
    let printed = kubectl(n1, &["get", "node", &node, "-o", path])?;
    Ok((printed.matches("disks.lab.example").count() == 2).then_some(node))
}
