//! Ordinary inputs that need a running cluster. Each step but the last two leaves it as it found it.

mod access;
mod addons;
mod drains;
mod network;
mod packages;
mod secrets;

use crate::support::fleets::behind_load_balancers;
use crate::support::steps::steps;
use anyhow::Result;

#[test]
#[ignore = "runs in tests/run full"]
fn ordinary_inputs_on_one_cluster() -> Result<()> {
    let mut fleet = behind_load_balancers()?;
    steps!(&mut fleet => secrets::all, drains::all, packages::a_further_package_reaches_running_nodes, addons::helm_4_upgrades_an_edited_object, network::all, access::all)
}
