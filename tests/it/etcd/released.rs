//! Both orders of upgrading quorate, in the middle of operations that an earlier release has begun.

use crate::support::expect::{ensure_voters, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM, SOON, hosts, released_packages};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::load::Target;
use quorate_tests::product::packages::packages;
use quorate_tests::product::{Fleet, endpoint, etcd, file};
use std::path::Path;

/// The storage check passes while this file exists.
const STORAGE_OK: &str = "/run/storage-ok";

pub fn etcd_goes_on_when_the_agents_are_upgraded_first() -> Result<()> {
    upgrade_during_operations(upgrade_agents, upgrade_coordinator)
}

pub fn etcd_goes_on_when_the_coordinator_is_upgraded_first() -> Result<()> {
    upgrade_during_operations(upgrade_coordinator, upgrade_agents)
}

type Upgrade = fn(&Fleet) -> Result<()>;

/// Runs the first upgrade during a replacement and the second during a rotation, then joins another member.
fn upgrade_during_operations(first: Upgrade, second: Upgrade) -> Result<()> {
    let lab = Lab::open()?;
    let debs = lab.debs(&["etcd-server", "etcd-client", "haproxy"])?;
    let fleet = Fleet::of_release(lab, &["n1", "n2", "n3", "n4", "lb"], released_packages()?)?;
    fleet.add_artifacts(&debs)?;
    let n1 = fleet.node("n1")?;
    let lb = fleet.node("lb")?;
    let apply = |endpoint: &Target, members: &[&str]| {
        let endpoint = endpoint.to_string();
        let members = hosts(&fleet, members)?;
        let text = file::etcd_at(CLUSTER, Some(&endpoint), &members, &[lb]);
        let check = format!("storage: {{check: {{command: [/usr/bin/test, -e, {STORAGE_OK}]}}}}\n");
        fleet.apply(&(text + &check), FORM)
    };
    let from = Target::ip(lb, 2379);
    let to = Target::ip(n1, 2379);
    apply(&from, &["n1", "n2", "n3"])?;
    etcd::put(n1, None, "written", "before")?;
    let process = n1.pid_of("etcd")?;

    // The upgrade interrupts the join of n4. The storage check keeps the operation from ending before the upgrade does.
    let replacement = fleet.quorate(&["node", "replace", "n3", "n4", "--yes", "--no-wait"])?;
    first(&fleet)?;
    for host in &fleet.nodes {
        host.write(STORAGE_OK, "", 0o644)?;
    }
    fleet.wait_operation(replacement.trim(), FORM)?;
    says_nothing_to_do(&apply(&from, &["n1", "n2", "n4"])?)?;
    fleet.enroll_again(fleet.node("n3")?)?;

    // The rotation waits in its soak until the old endpoint is dropped.
    let rotation = endpoint::begin(&fleet, CLUSTER, &to, endpoint::HELD)?;
    endpoint::reached(&fleet, CLUSTER, "soak")?;
    second(&fleet)?;
    endpoint::change(&fleet, CLUSTER, &["drop"])?;
    endpoint::finish(&fleet, &rotation)?;
    says_nothing_to_do(&apply(&to, &["n1", "n2", "n4"])?)?;

    apply(&to, &["n1", "n2", "n4", "n3"])?;
    ensure_voters(n1, &["n1", "n2", "n3", "n4"])?;
    ensure!(etcd::get(fleet.node("n3")?, None, "written")? == "before");
    ensure!(n1.pid_of("etcd")? == process, "etcd on n1 was restarted");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn upgrade_agents(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        upgrade(host, &packages()?.agent, "quorate-agent")?;
    }
    fleet.wait_none_lost()
}

fn upgrade_coordinator(fleet: &Fleet) -> Result<()> {
    let package = &packages()?.coordinator;
    upgrade(&fleet.coordinator, package, "quorate-coordinator")?;
    fleet.wait_none_lost()
}

fn upgrade(host: &Host, package: &Path, unit: &str) -> Result<()> {
    let process = || host.ok(["systemctl", "show", "--property=MainPID", unit]);
    let before = process()?;
    host.install_debs(&[package])?;
    ensure!(process()? != before, "the old {unit} still runs on {host}");
    Ok(())
}
