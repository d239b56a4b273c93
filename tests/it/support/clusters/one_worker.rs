//! The control planes n1 to n3, the worker w1, and the load balancer lb1. The coordinator has its own host, and the file has no
//! `security` section.

use super::saved;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON};
use anyhow::Result;
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes};

pub fn with_one_worker() -> Result<Fleet> {
    saved("one-worker", &[include_str!("one_worker.rs")], form)
}

fn form() -> Result<Fleet> {
    let fleet = kubernetes::fleet(Lab::open()?, &["n1", "n2", "n3", "w1", "lb1"])?;
    let text = kubernetes::file(&fleet, CLUSTER, &MEMBERS, &["w1"], Some("lb1"))?;
    fleet.apply(&text, FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
