//! Ordinary inputs that need a running cluster. They share one, because forming it takes longer than most of them.

mod access;
mod addons;
mod network;
mod packages;
mod secrets;
mod updates;

use crate::kubernetes::FORM;
use crate::rotation::{CLUSTER, MEMBERS};
use anyhow::{Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};

/// A step gets the healthy cluster [`CLUSTER`]: n1 to n3 with every role, a virtual IP and node-local proxies, the worker w1, and the
/// coordinator on its own host. [`Fleet::applied`] is its file. The step leaves the cluster and the file as it found them.
type Step = (&'static str, fn(&mut Fleet) -> Result<()>);

#[test]
#[ignore = "runs in tests/run full"]
fn ordinary_inputs_on_one_cluster() -> Result<()> {
    let mut fleet = Fleet::new(Lab::open()?, &["n1", "n2", "n3", "w1"])?;
    kubernetes::add_artifacts(&fleet)?;
    virtual_ip::add_artifacts(&fleet)?;
    let worker = fleet.node("w1")?.ip();
    let worker = format!("nodes:\n  - {{name: w1, address: {worker}, roles: [worker]}}\n");
    let file = virtual_ip::file_all_roles(&fleet, CLUSTER, &MEMBERS)?;
    fleet.apply(&file.replacen("nodes:\n", &worker, 1), FORM)?;
    let lists = [
        access::STEPS,
        secrets::STEPS,
        updates::STEPS,
        packages::STEPS,
        addons::STEPS,
        network::STEPS,
    ];
    let mut failed = Vec::new();
    for (name, step) in lists.concat() {
        if let Err(error) = step(&mut fleet) {
            failed.push(format!("{name}: {error:#}"));
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}
