//! The control plane n1, with its etcd on e1 and quorate's encryption key. The coordinator has its own host.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM, SOON, edit, kubernetes_fleet};
use anyhow::Result;
use quorate_tests::product::{Fleet, kubernetes};

pub fn with_one_etcd_machine() -> Result<Fleet> {
    saved(
        "one-etcd-machine",
        &[include_str!("one_etcd_machine.rs")],
        form,
    )
}

fn form() -> Result<Fleet> {
    let fleet = kubernetes_fleet(&["n1", "e1"])?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    let member = format!(
        "nodes:\n  - {{name: e1, address: {}, roles: [etcd]}}\n",
        fleet.node("e1")?.ip()
    );
    let text = kubernetes::file_at(&fleet, CLUSTER, None, &["n1"], &[], &[])?;
    let text = edit(&text, "nodes:\n", &member)?;
    // Debian 12 has etcd 3.4.
    let text = edit(&text, "UniqueMac", "UniqueMac, ExternalEtcdVersion")?;
    fleet.apply(&(text + "security: {}\n"), FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
