//! The machines that tests start from, and their cluster files.

use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab};
pub use quorate_tests::product::kubernetes::with_lab_settings;
use quorate_tests::product::load::Target;
use quorate_tests::product::packages::Packages;
use quorate_tests::product::{Fleet, kubernetes};
use std::path::Path;
use std::time::Duration;

pub const CLUSTER: &str = "prod";
pub const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
/// Allows for real control planes on two cores.
pub const FORM: Duration = Duration::from_secs(540);
/// Selects a control plane's etcd for `pkill`, and not that of the coordinators on the same machine.
pub const STATIC_ETCD: &str = "-f '^[^ ]*etcd .*--data-dir=/var/lib/etcd'";
pub const SOON: Duration = Duration::from_secs(60);

/// The Kubernetes nodes of [`behind_load_balancers`](super::clusters::behind_load_balancers).
pub const FIVE_NODES: [&str; 5] = ["n1", "n2", "n3", "w1", "w2"];

/// Enrolled hosts and Kubernetes' artifacts.
pub fn kubernetes_fleet(nodes: &[&str]) -> Result<Fleet> {
    kubernetes::fleet(Lab::open()?, nodes)
}

/// Enrolled hosts and the packages of the etcd distribution.
pub fn etcd_fleet(nodes: &[&str]) -> Result<Fleet> {
    etcd_fleet_on(Lab::open()?, nodes, None)
}

/// The agents also get the node `second` as an alternative coordinator address.
pub fn etcd_fleet_on(lab: Lab, nodes: &[&str], second: Option<&str>) -> Result<Fleet> {
    let debs = lab.debs(&["etcd-server", "etcd-client", "haproxy"])?;
    let fleet = Fleet::also_at(lab, nodes, second)?;
    fleet.add_artifacts(&debs)?;
    Ok(fleet)
}

/// The Kubernetes API on a control plane or a load balancer.
pub fn api_on(fleet: &Fleet, name: &str) -> Result<Target> {
    Ok(Target::ip(fleet.node(name)?, 6443))
}

pub fn hosts<'a>(fleet: &'a Fleet, names: &[&str]) -> Result<Vec<&'a Host>> {
    names.iter().map(|name| fleet.node(name)).collect()
}

pub fn sh(host: &Host, script: &str) -> Result<String> {
    host.ok(["sh", "-ec", script])
}

/// Replaces a part of a cluster file, which must be there.
pub fn edit(text: &str, old: &str, new: &str) -> Result<String> {
    ensure!(text.contains(old), "no {old:?} in: {text}");
    Ok(text.replacen(old, new, 1))
}

/// Adds [`kubernetes::USERS_CONFIG`] to a file from [`with_lab_settings`].
pub fn with_users_config(text: &str) -> Result<String> {
    edit(
        text,
        "    ---\n",
        &format!("{}    ---\n", kubernetes::USERS_CONFIG),
    )
}

/// The cluster file without this node.
pub fn without_node(text: &str, node: &str) -> String {
    let named = format!("{{name: {node},");
    let lines = text.lines().filter(|line| !line.contains(&named));
    lines.map(|line| format!("{line}\n")).collect()
}

pub fn with_policy(text: &str, policy: &str) -> String {
    format!("{text}deadNodes: {policy}\n")
}

pub fn cluster_configuration(fields: &str) -> String {
    format!("apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n{fields}")
}

/// The packages of an earlier release, in the folder that `QUORATE_RELEASED` names.
pub fn released_packages() -> Result<Packages> {
    let folder = std::env::var_os("QUORATE_RELEASED").context("QUORATE_RELEASED is not set")?;
    quorate_tests::product::packages::find(Path::new(&folder))
}

/// Creates a user, and returns the path of their context.
pub fn create_user(fleet: &Fleet, name: &str, role: &str) -> Result<String> {
    let context = format!("/root/{name}.yaml");
    fleet.quorate(&["user", "create", name, "--role", role, "-o", &context])?;
    Ok(context)
}
