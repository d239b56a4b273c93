//! Debian's Ceph in a lab cluster, in the shape that Rook gives it. No registry has Rook's images here, so this module stands in for it:
//!
//! - Each daemon is a Deployment with Rook's name, pinned to its node, and runs the host's programs. So does the toolbox.
//! - A CephCluster lists the nodes, but no operator reads it.
//! - In place of Ceph-CSI, a FlexVolume driver mounts a directory of CephFS with ceph-fuse, and a script provisions the volumes. Like
//!   Ceph-CSI with network fencing, the driver first blocklists the volume's earlier client.
//!
//! The manager and the metadata server run on the control plane, so no test waits for their failover.

use super::{Fleet, kubernetes};
use crate::lab::{Host, each, eventually};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::time::Duration;

pub const NAMESPACE: &str = "rook-ceph";
pub const PACKAGES: [&str; 6] = [
    "ceph-mon",
    "ceph-mgr",
    "ceph-osd",
    "ceph-mds",
    "ceph-common",
    "ceph-fuse",
];
/// Ceph takes this long to move the data of a node.
pub const HEALED: Duration = Duration::from_secs(300);
const SCRIPT: &str = include_str!("ceph/node.sh");
const OBJECTS: &str = include_str!("ceph/objects.yaml");
const DRIVER: &str = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec/lab.example~cephfs";
const FSID: &str = "6b1f0c5e-5d0a-4c39-9d5e-0c2f5a1e7a11";

/// Runs `ceph` on a host.
pub fn ceph(host: &Host, words: &str) -> Result<String> {
    host.ok(["timeout", "30", "ceph"]
        .into_iter()
        .chain(words.split(' ')))
}

pub fn json(host: &Host, words: &str) -> Result<Value> {
    Ok(serde_json::from_str(&ceph(
        host,
        &format!("{words} --format json"),
    )?)?)
}

/// Gives each worker an OSD, in their order, and the first three the monitors a, b and c. The packages must be installed.
pub fn deploy(fleet: &Fleet, control_plane: &Host, workers: &[Host]) -> Result<()> {
    let monitors = Vec::from_iter(["a", "b", "c"].into_iter().zip(workers));
    let addresses = Vec::from_iter(monitors.iter().map(|it| it.1.ip().to_string())).join(",");
    let config = include_str!("ceph/ceph.conf")
        .replace("FSID", FSID)
        .replace("MONITORS", &addresses);
    each(&fleet.nodes, |host| {
        host.ok(["mkdir", "-p", DRIVER])?;
        host.write("/etc/ceph/ceph.conf", &config, 0o644)?;
        host.write("/usr/local/bin/lab-ceph", SCRIPT, 0o755)?;
        host.write(&format!("{DRIVER}/cephfs"), SCRIPT, 0o755)
    })?;
    let nodes = Vec::from_iter(workers.iter().map(|it| json!({"name": it.name()})));
    kubernetes::apply(control_plane, OBJECTS)?;
    kubernetes::kubectl(
        control_plane,
        &[
            "wait",
            "--for=condition=Established",
            "crd/cephclusters.ceph.rook.io",
        ],
    )?;
    let metadata = json!({"name": NAMESPACE, "namespace": NAMESPACE});
    let cluster = json!({"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "metadata": metadata, "spec": {"storage": {"nodes": nodes}}});
    kubernetes::apply(control_plane, &cluster.to_string())?;

    let members = Vec::from_iter(
        monitors
            .iter()
            .map(|(name, host)| format!("{name}={}", host.ip())),
    );
    for (name, host) in &monitors {
        host.ok(["lab-ceph", "create-monitor", FSID, name]
            .into_iter()
            .chain(members.iter().map(String::as_str)))?;
        run(
            control_plane,
            &format!("mon-{name}"),
            host,
            &["ceph-mon", "-f", "-i", name],
        )?;
    }
    run(
        control_plane,
        "tools",
        control_plane,
        &["sleep", "infinity"],
    )?;
    eventually(HEALED, "the monitors", || {
        ceph(control_plane, "status").map(Some)
    })?;
    run(
        control_plane,
        "mgr-a",
        control_plane,
        &["ceph-mgr", "-f", "-i", "a"],
    )?;
    workers
        .iter()
        .try_for_each(|it| add_osd(control_plane, it))?;
    for words in [
        "osd pool create metadata 8",
        "osd pool create data 8",
        "fs new lab metadata data",
    ] {
        ceph(control_plane, words)?;
    }
    run(
        control_plane,
        "mds-a",
        control_plane,
        &["ceph-mds", "-f", "-i", "a"],
    )?;
    control_plane.ok(["systemd-run", "--unit=provisioner", "lab-ceph", "provision"])?;
    wait_healthy(control_plane)
}

pub fn add_osd(control_plane: &Host, worker: &Host) -> Result<()> {
    let id = worker.ok(["lab-ceph", "create-osd"])?;
    run(
        control_plane,
        &format!("osd-{}", id.trim()),
        worker,
        &["ceph-osd", "-f", "-i", id.trim()],
    )
}

pub fn wait_healthy(host: &Host) -> Result<()> {
    eventually(HEALED, "Ceph to be healthy", || {
        let status = json(host, "status")?;
        let groups = &status["pgmap"]["pgs_by_state"];
        let is_clean = groups[0]["state_name"] == "active+clean" && groups[1].is_null();
        ensure!(
            status["health"]["status"] == "HEALTH_OK" && is_clean,
            "{} {groups}",
            status["health"]
        );
        Ok(Some(()))
    })
}

/// The spec of a pod that runs a program of its host.
pub fn pod_spec(command: &[&str], folders: &[&str]) -> Result<Value> {
    let folders = [&["/usr", "/bin", "/lib", "/lib64", "/etc"], folders].concat();
    let name = |folder: &str| folder[1..].replace('/', "-");
    let volumes = Vec::from_iter(
        folders
            .iter()
            .map(|it| json!({"name": name(it), "hostPath": {"path": it}})),
    );
    let mounts = Vec::from_iter(
        folders
            .iter()
            .map(|it| json!({"name": name(it), "mountPath": it})),
    );
    let path = json!({"name": "PATH", "value": "/usr/bin:/usr/sbin"});
    let container = json!({"name": "main", "image": kubernetes::sandbox_image()?, "command": command, "env": [path], "volumeMounts": mounts});
    Ok(json!({"terminationGracePeriodSeconds": 3, "containers": [container], "volumes": volumes}))
}

fn run(control_plane: &Host, daemon: &str, on: &Host, command: &[&str]) -> Result<()> {
    let name = format!("rook-ceph-{daemon}");
    let mut spec = pod_spec(command, &["/var/lib/ceph", "/run/ceph"])?;
    spec["hostNetwork"] = json!(true);
    spec["nodeSelector"] = json!({"kubernetes.io/hostname": on.name()});
    spec["tolerations"] =
        json!([{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}]);
    let labels = json!({"app": name});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"selector": {"matchLabels": labels}, "strategy": {"type": "Recreate"}, "template": {"metadata": {"labels": labels}, "spec": spec}},
    });
    kubernetes::apply(control_plane, &deployment.to_string())
}
