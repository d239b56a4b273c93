//! The Rook Ceph storage check, against a toolbox Deployment in which a script fakes Ceph. Everything between the agent
//! and the script is real: kubectl, the API server, the kubelet and the runtime.

use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit::BUSYBOX;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use std::time::Duration;

/// The check runs every ten seconds, and the toolbox has to start.
const SOON: Duration = Duration::from_secs(90);
const FOLDER: &str = "/opt/lab-ceph";
const STORAGE: &str = "storage: {check: {rook-ceph: {}}}\n";

fn toolbox() -> String {
    format!(
        r"apiVersion: v1
kind: Namespace
metadata: {{name: rook-ceph}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: rook-ceph-tools, namespace: rook-ceph}}
spec:
  selector: {{matchLabels: {{app: rook-ceph-tools}}}}
  template:
    metadata: {{labels: {{app: rook-ceph-tools}}}}
    spec:
      nodeSelector: {{kubernetes.io/hostname: w1}}
      terminationGracePeriodSeconds: 1
      containers:
        - name: tools
          image: {BUSYBOX}
          command: [sleep, '9999']
          volumeMounts:
            - {{name: ceph, mountPath: /usr/local/bin}}
      volumes:
        - {{name: ceph, hostPath: {{path: {FOLDER}}}}}
"
    )
}

/// A fake `ceph` command that logs its arguments.
const CEPH: &str = r#"#!/bin/sh
echo "$*" >>/usr/local/bin/asked
case "$(cat /usr/local/bin/mode) $*" in
"silent "*) echo "no monitor answers" >&2; exit 1 ;;
*" status --format json") echo '{"health": {"status": "HEALTH_OK", "checks": {}}}' ;;
*" node ls mon --format json") echo '{"w1":["a"],"w2":["b"]}' ;;
*" mon ok-to-stop b") ;;
*" osd ls-tree w2 --format json") echo '[0,3]' ;;
"unsafe osd ok-to-stop 0 3") echo "unsafe to stop osd(s) at this time" >&2; exit 16 ;;
"well osd ok-to-stop 0 3") ;;
*) echo "unexpected: $*" >&2; exit 22 ;;
esac
"#;

fn mode(w1: &Host, mode: &str) -> Result<()> {
    w1.write(&format!("{FOLDER}/mode"), mode, 0o644)
}

/// Waits until the removal is blocked for this reason, and checks that the node is not cordoned.
fn wait_blocked(fleet: &Fleet, why: &[&str]) -> Result<()> {
    let waits = eventually(SOON, &format!("the removal to wait for {why:?}"), || {
        let waits = fleet.status(CLUSTER)?["waiting_on"].to_string();
        ensure!(why.iter().all(|it| waits.contains(it)), "{waits}");
        Ok(Some(waits))
    })?;
    println!("blocked: {waits}");
    let node = kubernetes::kubectl(
        fleet.node("n1")?,
        &["get", "node", "w2", "-o", "jsonpath={.spec.unschedulable}"],
    )?;
    ensure!(node.is_empty(), "w2 is drained already: {node}");
    Ok(())
}

/// Requires the control plane n1 and the workers w1 and w2.
pub fn holds_back_a_removal(fleet: &Fleet) -> Result<()> {
    fleet.apply(&(fleet.applied()? + STORAGE), FORM)?;
    let (n1, w1) = (fleet.node("n1")?, fleet.node("w1")?);
    w1.ok(["mkdir", "--parents", FOLDER])?;
    w1.write(&format!("{FOLDER}/ceph"), CEPH, 0o755)?;
    mode(w1, "unsafe")?;

    // The toolbox does not exist yet.
    let begun = fleet.quorate(&["node", "remove", "w2", "--yes", "--no-wait"])?;
    wait_blocked(fleet, &["gave no answer", "rook-ceph"])?;
    let text = toolbox();
    n1.write("/root/toolbox.yaml", text, 0o644)?;
    kubernetes::kubectl(n1, &["apply", "-f", "/root/toolbox.yaml"])?;
    wait_blocked(fleet, &["refuses to take w2 down", "unsafe to stop osd(s)"])?;
    mode(w1, "silent")?;
    wait_blocked(fleet, &["gave no answer", "no monitor answers"])?;
    mode(w1, "well")?;

    fleet.wait_operation(begun.trim(), FORM)?;
    let asked = w1.read_text(&format!("{FOLDER}/asked"))?;
    let last = asked.lines().last().context("ceph was never called")?;
    ensure!(last == "osd ok-to-stop 0 3", "last call: {last}");
    all_ready(fleet, &["n1", "w1"])
}
