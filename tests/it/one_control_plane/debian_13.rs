//! A cluster on Debian 13 with containerd 2.

use crate::support::expect::{ensure_nodes, ensure_serves};
use crate::support::fleets::{CLUSTER, FORM};
use crate::support::nodes::node_command;
use crate::support::updates::{UPGRADED, ensure_release};
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Lab, apt};
use quorate_tests::product::{Fleet, kubernetes};

#[test]
#[ignore = "runs in tests/run full"]
fn forms_is_upgraded_and_loses_a_worker() -> Result<()> {
    let (first, next) = (kit::before_upgrade()?, kit::next()?);
    let fleet = Fleet::new(Lab::open_on(Debian::Trixie)?, &["n1", "w1", "lb"])?;
    kubernetes::add_parts(&fleet, &first, &["bin", "images"])?;
    let mut packages = vec!["haproxy", "runc"];
    packages.extend(kit::NODE_PACKAGES.iter().filter(|it| **it != "containerd"));
    fleet.add_artifacts(&fleet.lab.debs(&packages)?)?;
    fleet.add_artifacts(&apt::alone(&[Debian::Forky], &["containerd=2.*"])?)?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1"], &["w1"], Some("lb"))?;
    fleet.apply(&kubernetes::with_version(&text, &first)?, FORM)?;
    let version = fleet.node("w1")?.ok(["containerd", "--version"])?;
    ensure!(version.contains(" 2."), "{version}");

    kubernetes::add_release(&fleet, &next)?;
    fleet.apply(&kubernetes::with_version(&text, &next)?, UPGRADED)?;
    ensure_release(&fleet, &next)?;
    ensure_serves(&fleet, "n1")?;
    node_command(&fleet, &["remove", "w1"])?;
    ensure_nodes(&fleet, &["n1"])
}
