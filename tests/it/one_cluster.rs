//! Ordinary inputs that need a running cluster. They share one, because forming it takes longer than most of them.

mod access;
mod addons;
mod network;
mod packages;
mod secrets;
mod updates;

use crate::kubernetes::FORM;
use crate::rollout::edit;
use crate::rotation::{CLUSTER, MEMBERS};
use anyhow::{Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};
use std::time::Instant;

/// A step gets the healthy cluster [`CLUSTER`]: n1 to n3 with every role, a virtual IP and node-local proxies, the worker w1, and the
/// coordinator on its own host. [`Fleet::applied`] is its file. Each step but the last two leaves them as it found them.
type Step = (&'static str, fn(&mut Fleet) -> Result<()>);

/// The lab's pod network gives pods only IPv4 addresses.
const DUAL_STACK: &str = "kubernetes:\n  podSubnet: 10.244.0.0/16,fd00:244::/56\n";

#[test]
#[ignore = "runs in tests/run full"]
fn ordinary_inputs_on_one_cluster() -> Result<()> {
    let mut fleet = Fleet::new(Lab::open()?, &["n1", "n2", "n3", "w1"])?;
    kubernetes::add_artifacts(&fleet)?;
    virtual_ip::add_artifacts(&fleet)?;
    let worker = fleet.node("w1")?.ip();
    let worker = format!("nodes:\n  - {{name: w1, address: {worker}, roles: [worker]}}\n");
    let file = virtual_ip::file_all_roles(&fleet, CLUSTER, &MEMBERS)?;
    let file = edit(
        &edit(&file, "nodes:\n", &worker)?,
        "kubernetes:\n",
        DUAL_STACK,
    )?;
    fleet.apply(&file, FORM)?;
    let lists = [
        secrets::STEPS,
        updates::STEPS,
        packages::STEPS,
        addons::STEPS,
        network::STEPS,
        access::STEPS,
    ];
    let mut failed = Vec::new();
    for (name, step) in lists.concat() {
        let (began, result) = (Instant::now(), step(&mut fleet));
        println!(
            "{name}: {:.0?}, passed: {}",
            began.elapsed(),
            result.is_ok()
        );
        failed.extend(result.err().map(|error| format!("{name}: {error:#}")));
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}
