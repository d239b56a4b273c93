//! The control plane n1 and the workers w1 and w2. The coordinator has its own host.

use super::saved;
use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM, SOON, kubernetes_fleet};
use anyhow::Result;
use quorate_tests::product::{Fleet, kubernetes};

const NODES: [&str; 3] = ["n1", "w1", "w2"];

pub fn with_two_workers() -> Result<Fleet> {
    saved(
        "two-workers",
        &[include_str!("two_workers.rs")],
        form_with_two_workers,
    )
}

/// Forms a new cluster, and uses no saved one.
pub fn form_with_two_workers() -> Result<Fleet> {
    let fleet = kubernetes_fleet(&NODES)?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1"], &["w1", "w2"], None)?;
    fleet.apply(&text, FORM)?;
    all_ready(&fleet, &NODES)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
