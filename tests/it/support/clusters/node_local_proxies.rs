//! The control plane n1 and the worker w1, with node-local proxies. lb1 and lb2 share a virtual IP. The coordinator has its own host.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, kubernetes_fleet};
use anyhow::Result;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};

/// The end of the cluster file.
pub const WORKER_FILES: &str = "files: [{path: /etc/note, content: kept, roles: [worker]}]\n";

pub fn with_node_local_proxies() -> Result<Fleet> {
    saved(
        "node-local-proxies",
        &[include_str!("node_local_proxies.rs")],
        form,
    )
}

fn form() -> Result<Fleet> {
    let fleet = kubernetes_fleet(&["n1", "w1", "lb1", "lb2"])?;
    virtual_ip::add_artifacts(&fleet)?;
    let endpoint = virtual_ip::api().to_string();
    let text = kubernetes::file_at(
        &fleet,
        CLUSTER,
        Some(&endpoint),
        &["n1"],
        &["w1"],
        &["lb1", "lb2"],
    )?;
    let settings = format!(
        "loadBalancer:\n  nodeLocal: true\n  virtualIP: {}\n",
        virtual_ip::ADDRESS
    );
    let text = edit(&text, "loadBalancer:\n", &settings)? + WORKER_FILES;
    fleet.apply(&text, FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
