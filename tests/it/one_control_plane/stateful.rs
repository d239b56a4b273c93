//! PostgreSQL on a real Ceph, through the loss, the reboot and the removal of its nodes. [`ceph`] says what stands in for Rook.

mod database;
mod upkeep;

use crate::support::fleets::{CLUSTER, FORM, hosts};
use crate::support::steps::{steps, timed};
use anyhow::Result;
use quorate_tests::lab::{Lab, each};
use quorate_tests::product::{Fleet, ceph, kubernetes};

const WORKERS: [&str; 4] = ["w1", "w2", "w3", "w4"];

fn cluster_with_ceph() -> Result<Fleet> {
    // A commit reaches Ceph only through fsync.
    let fleet = kubernetes::fleet(Lab::open_with_syncs()?, &[&["n1"], &WORKERS[..]].concat())?;
    let debs = fleet
        .lab
        .debs(&[&ceph::PACKAGES[..], &["postgresql"]].concat())?;
    timed("install Ceph", || {
        each(&fleet.nodes, |host| {
            host.ok(["mkdir", "-p", "/etc/postgresql-common"])?;
            host.write(
                "/etc/postgresql-common/createcluster.conf",
                "create_main_cluster = false\n",
                0o644,
            )?;
            host.push_dir(&debs, "/root/ceph")?;
            // Unlike dpkg, apt knows the order that these packages need.
            let install = "DEBIAN_FRONTEND=noninteractive apt-get install -qy -o DPkg::Options::=--force-unsafe-io /root/ceph/*.deb";
            host.run_within(FORM, ["sh", "-c", install])?
                .or_fail("apt-get")
                .map(drop)
        })
    })?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1"], &WORKERS, None)?;
    fleet.apply(&(text + "storage: {check: {rook-ceph: {}}}\n"), FORM)?;
    let workers = Vec::from_iter(hosts(&fleet, &WORKERS)?.into_iter().cloned());
    timed("deploy Ceph", || {
        ceph::deploy(&fleet, fleet.node("n1")?, &workers)
    })?;
    Ok(fleet)
}

#[test]
#[ignore = "runs in tests/run full"]
fn a_database_on_ceph_survives_the_loss_of_its_node() -> Result<()> {
    use {database::*, upkeep::*};
    let fleet = cluster_with_ceph()?;
    steps!(&fleet => reads_a_bare_inf, keeps_a_portable_osd, the_portable_osd_returns)?;
    steps!(&fleet => is_shown, start, is_named_as_fragile, is_in_the_console, waits_without_a_policy)?;
    steps!(&fleet => turn_on_fencing, survives_a_power_cut, survives_a_partition, drill)?;
    steps!(&fleet => holds_back_a_reboot, evacuates_a_node, keeps_the_last_three, replaces_a_dead_node)?;
    steps!(&fleet => purges_a_dead_node, holds_back_an_upgrade, no_row_is_lost)
}
