//! The arm64 packages. This test runs last, so that `tests/run full` has built them while the other tests waited.

use crate::support::expect::ensure_voters;
use crate::support::fleets::FORM;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::product::packages::{Packages, packages};
use quorate_tests::product::{Fleet, arm64, etcd, file};

pub fn an_arm64_agent_enrolls_and_forms_an_etcd_member() -> Result<()> {
    // A build takes every core for minutes, so the catalog gives this test all labs.
    let lab = Lab::open()?;
    let mixed = Packages {
        coordinator: packages()?.coordinator.clone(),
        agent: arm64::packages()?.agent,
    };
    let emulation = arm64::Emulation::start()?;
    let mut fleet = Fleet::of_release(lab, &[], mixed)?;
    let host = emulation.host(&fleet.lab, "n1")?;
    fleet.nodes.push(host.clone());
    fleet.enroll(&host)?;
    fleet.wait_connected("n1")?;

    let debs = fleet
        .lab
        .debs(&["etcd-server:arm64", "etcd-client:arm64"])?;
    fleet.add_artifacts(&debs)?;
    let applied = fleet.apply(&file::etcd("arm", &[&host], None), FORM)?;
    println!("{}", applied.stderr);
    ensure_voters(&host, &["n1"])?;
    etcd::put(&host, None, "key", "value")?;
    ensure!(etcd::get(&host, None, "key")?.trim() == "value");
    for unit in ["quorate-agent", "etcd"] {
        let pid = host.pid_of(unit)?.context(unit)?;
        let maps = host.read_text(&format!("/proc/{pid}/maps"))?;
        ensure!(maps.contains("aarch64"), "{unit} is not emulated: {maps}");
    }
    Ok(())
}
