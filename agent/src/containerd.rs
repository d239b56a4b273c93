//! Generates containerd's configuration, and manages its containers and images through `ctr` and the CRI.

pub mod access;
pub mod config;
mod config_versions;
pub mod containers;
pub mod cri;
pub mod damage;
pub mod exec;
mod grace;
pub mod host_config;
pub mod hosts_file;
pub mod images;
pub mod leases;
pub mod logins;
pub mod sandboxes;
mod toml_tables;

use crate::host::tool::Tool;
use std::collections::BTreeSet;

/// The names that kubeadm gives to the control plane containers.
pub const CONTROL_PLANE: [&str; 4] = [
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
];

pub const CONFIG: &str = "/etc/containerd/config.toml";
/// Exists from before the configuration is replaced until containerd runs with it, so that an interrupted run is detected.
pub const DRAFT: &str = "/etc/containerd/config.toml.quorate-draft";
pub const UNIT: &str = "containerd.service";

pub fn ctr(arguments: &[&str]) -> Tool<'static> {
    Tool::new("ctr")
        .args(["--namespace", "k8s.io"])
        .args(arguments.iter().copied())
}

/// The IDs of the tasks that have not stopped, from the output of `ctr tasks ls` (TASK, PID, STATUS).
pub fn live_tasks(table: &str) -> BTreeSet<String> {
    let rows = table.lines().skip(1).filter_map(|line| {
        let mut words = line.split_whitespace();
        let id = words.next()?;
        let status = words.nth(1)?;
        (status != "STOPPED").then(|| id.to_owned())
    });
    rows.collect()
}
