//! Ordinary inputs that need a running cluster. Each step but the last two leaves it as it found it.

mod access;
mod addons;
mod drains;
mod network;
mod packages;
mod secrets;

use crate::support::fleets::{CLUSTER, FORM};
use crate::support::steps::steps;
use anyhow::Result;
use quorate_tests::product::Fleet;

pub fn all(fleet: &mut Fleet) -> Result<()> {
    fleet.wait_health(CLUSTER, "healthy", FORM)?;
    steps!(fleet => secrets::all, drains::all, packages::a_further_package_reaches_running_nodes, addons::helm_4_upgrades_an_edited_object, network::all, access::all)
}
