//! The ufw of the production cluster's hosts. It denies all but the rules that quorate prints, and those of the tests.

use super::SERVICE_PORT;
use crate::support::fleets::sh;
use anyhow::Result;
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::Fleet;
use std::fs;

/// The lab's hosts, but not the address from which visitors and tests come.
pub const MACHINES: &str = "10.77.0.8/29,10.77.0.16/28";
/// It is in the lab's storage, where it outlives n1.
const RULES: &str = "ufw.sh";

/// Has quorate print the rules for a cluster file.
pub fn print_rules(fleet: &Fleet, text: &str) -> Result<()> {
    let file = fleet.write_file("cluster.yaml", text)?;
    let rules = fleet.quorate(&["cluster", "firewall", "-f", &file, "--machines", MACHINES])?;
    save_rules(fleet, &rules)
}

/// Keeps the rules for [`turn_on`].
pub fn save_rules(fleet: &Fleet, rules: &str) -> Result<()> {
    Ok(fs::write(fleet.lab.storage().join(RULES), rules)?)
}

/// The tests also call each API server, and take a refusal at port 1 as a sign of life.
pub fn turn_on(host: &Host) -> Result<()> {
    let storage = Lab::STORAGE;
    let tests = Lab::GATEWAY;
    let script = format!(
        "sh {storage}/{RULES}
        ufw allow {SERVICE_PORT}/tcp
        ufw allow proto tcp from {tests} to any port 1,6443
        ufw --force enable"
    );
    sh(host, &script).map(drop)
}

/// Opens a further port to everyone, on the hosts that have a firewall.
pub fn open(fleet: &Fleet, port: u16) -> Result<()> {
    let script = format!("! command -v ufw || ufw allow {port}/tcp");
    let mut running = fleet.nodes.iter().filter(|host| host.running());
    running.try_for_each(|host| sh(host, &script).map(drop))
}
