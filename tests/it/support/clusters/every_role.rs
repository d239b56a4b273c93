//! n1 to n3 have every role, a virtual IP, fencing and Kubernetes [`kit::PREVIOUS_PATCH`]. The only coordinator is on n1, and has what
//! standbys and new machines install.

use super::saved;
use crate::support::coordinators::add_package;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, with_policy};
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};
use std::fs;

/// A copy of the cluster file in the lab's storage, where it outlives n1.
const FILE: &str = "formed.yaml";

pub fn with_every_role() -> Result<Fleet> {
    let release = kit::release(kit::PREVIOUS_PATCH)?.display().to_string();
    saved(
        "every-role",
        &[include_str!("every_role.rs"), &release],
        form,
    )
}

fn form() -> Result<Fleet> {
    let fleet = Fleet::on_first_node(Lab::open()?, &MEMBERS)?;
    let folder = kit::release(kit::PREVIOUS_PATCH)?;
    fleet.add_artifacts(&fleet.lab.debs(&["haproxy", "etcd-server"])?)?;
    kubernetes::add_parts(&fleet, &folder, &["bin", "images", "debs"])?;
    kubernetes::install_etcdctl(&fleet)?;
    virtual_ip::add_artifacts(&fleet)?;
    let text = virtual_ip::file_all_roles(&fleet, CLUSTER, &MEMBERS)?;
    let text = kubernetes::with_version(&text, &folder)?;
    let text = with_policy(&text, "{policy: fence}");
    fleet.apply(&text, FORM)?;
    add_package(&fleet)?;
    fleet.add_agent_package()?;
    fs::write(fleet.lab.storage().join(FILE), text)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}

/// Gives every node the cluster file as it was formed and its add-on, so that any of them can apply it.
pub fn copy_files_to_all_nodes(fleet: &Fleet) -> Result<()> {
    let manifest = kit::release(kit::PREVIOUS_PATCH)?.join("manifests/cni.yaml");
    let file = fleet.lab.storage().join(FILE);
    for node in &fleet.nodes {
        node.push(&manifest, "/root/cni.yaml", 0o644)?;
        node.push(&file, "/root/cluster.yaml", 0o644)?;
    }
    Ok(())
}
