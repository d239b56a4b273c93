//! The control plane n1, which is also the endpoint. It encrypts no Secret. n2 is only enrolled. The coordinator has its own host.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM, SOON, api_on, kubernetes_fleet};
use anyhow::Result;
use quorate_tests::product::{Fleet, kubernetes};

pub fn with_a_spare_machine() -> Result<Fleet> {
    saved("spare-machine", &[include_str!("spare_machine.rs")], form)
}

fn form() -> Result<Fleet> {
    let fleet = kubernetes_fleet(&["n1", "n2"])?;
    let endpoint = api_on(&fleet, "n1")?.to_string();
    let text = kubernetes::file_at(&fleet, CLUSTER, Some(&endpoint), &["n1"], &[], &[])?;
    fleet.apply(&(text + "security: false\n"), FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
