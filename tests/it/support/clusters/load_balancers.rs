//! The control planes n1 to n3, the workers w1 and w2, and the load balancers lb1, which is the endpoint, and lb2. The coordinator has
//! its own host. The cluster is dual-stack, although the lab's pod network gives pods only IPv4 addresses.

use super::saved;
use crate::support::fleets::{CLUSTER, FIVE_NODES, FORM, MEMBERS, SOON, api_on, edit};
use anyhow::Result;
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes};

const BALANCERS: [&str; 2] = ["lb1", "lb2"];
const DUAL_STACK: &str = "kubernetes:\n  podSubnet: 10.244.0.0/16,fd00:244::/56\n";

pub fn behind_load_balancers() -> Result<Fleet> {
    saved("load-balancers", &[include_str!("load_balancers.rs")], form)
}

fn form() -> Result<Fleet> {
    let fleet = kubernetes::fleet(Lab::open()?, &[&FIVE_NODES[..], &BALANCERS].concat())?;
    let endpoint = api_on(&fleet, "lb1")?.to_string();
    let workers = &FIVE_NODES[3..];
    let text = kubernetes::file_at(
        &fleet,
        CLUSTER,
        Some(&endpoint),
        &MEMBERS,
        workers,
        &BALANCERS,
    )?;
    fleet.apply(&edit(&text, "kubernetes:\n", DUAL_STACK)?, FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}
