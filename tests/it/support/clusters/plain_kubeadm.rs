//! Clusters that plain kubeadm has made, and that quorate has not adopted yet. The coordinator has its own host.

use super::saved_with;
use crate::support::adoption::{plain_cluster, plain_cluster_in_use, pods_settled_after_boot};
use crate::support::encryption::CONFIG;
use crate::support::expect::all_ready;
use crate::support::fleets::kubernetes_fleet;
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::by_hand::kubeadm::Kubeadm;
use quorate_tests::product::packages::packages;
use quorate_tests::product::{Fleet, by_hand, kubernetes};
use std::path::Path;

/// The encryption file of [`plain_with_own_key`].
pub const OWN_KEY: &str = "/etc/own/key.yaml";
const SOURCES: [&str; 3] = [
    include_str!("plain_kubeadm.rs"),
    include_str!("../adoption.rs"),
    CONFIG,
];

/// The control plane n1 and the worker w1, with local edits, an application and the folder's Kubernetes.
pub fn plain_in_use(folder: &Path) -> Result<Fleet> {
    let name = format!("plain-{}", kit::version(folder)?);
    let path = folder.display().to_string();
    let sources = [&SOURCES[..], &[&path]].concat();
    let fleet = saved_with(&name, &sources, packages()?, || {
        let fleet = kubernetes::fleet_of(Lab::open()?, &["n1", "w1"], folder)?;
        plain_cluster_in_use(&fleet, folder)?;
        Ok(fleet)
    })?;
    settled(fleet, &["n1", "w1"])
}

/// The control plane n1 and the worker w1, with local edits. w1 has no agent, and is not among the fleet's nodes.
pub fn plain_without_an_agent() -> Result<Fleet> {
    let fleet = saved_with("plain-without-agent", &SOURCES, packages()?, || {
        let fleet = kubernetes_fleet(&["n1"])?;
        let w1 = fleet.lab.host("w1")?;
        plain_cluster(fleet.node("n1")?, &w1, &kit::folder()?)?;
        Ok(fleet)
    })?;
    settled(fleet, &["n1", "w1"])
}

/// The control plane n1, which encrypts Secrets with [`OWN_KEY`]. n2 is only enrolled.
pub fn plain_with_own_key() -> Result<Fleet> {
    let fleet = saved_with("plain-own-key", &SOURCES, packages()?, form_with_own_key)?;
    settled(fleet, &["n1"])
}

fn form_with_own_key() -> Result<Fleet> {
    let fleet = kubernetes_fleet(&["n1", "n2"])?;
    let folder = kit::folder()?;
    let n1 = fleet.node("n1")?;
    by_hand::prepare(n1, &folder, by_hand::Role::ControlPlane)?;
    n1.write(OWN_KEY, CONFIG, 0o600)?;
    let settings = format!(
        "controlPlaneEndpoint: '{}:6443'\napiServer:\n  extraArgs: [{{name: encryption-provider-config, value: /keys/key.yaml}}]\n  \
         extraVolumes: [{{name: keys, hostPath: /etc/own, mountPath: /keys, pathType: Directory}}]\n",
        n1.ip()
    );
    Kubeadm::init(n1, &folder, &settings)?;
    all_ready(&fleet, &["n1"])?;
    Ok(fleet)
}

/// Waits for the agents and for the pods of these hosts, because no coordinator can say yet when the cluster is healthy.
fn settled(fleet: Fleet, names: &[&str]) -> Result<Fleet> {
    let hosts = names.iter().map(|name| fleet.lab.find(name));
    let hosts = hosts.collect::<Result<Vec<_>>>()?;
    for host in &hosts {
        // No file sets this, so a boot turns it off.
        host.ok(["sysctl", "--write", "net.ipv4.ip_forward=1"])?;
    }
    pods_settled_after_boot(&Vec::from_iter(&hosts))?;
    for node in &fleet.nodes {
        fleet.wait_connected(node.name())?;
    }
    Ok(fleet)
}
