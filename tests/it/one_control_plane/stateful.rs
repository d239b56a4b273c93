//! PostgreSQL on a real Ceph, through the loss, the reboot and the removal of its nodes. [`ceph`] says what stands in for Rook.

mod database;
mod upkeep;

use crate::support::clusters::{CEPH_WORKERS, with_ceph_packages};
use crate::support::fleets::hosts;
use anyhow::Result;
use quorate_tests::product::{Fleet, ceph};
use quorate_tests::runner::Steps;
use quorate_tests::steps;

/// It has no checkpoints, because the provisioner and the database's client do not survive a power cut.
pub fn a_database_on_ceph_survives_the_loss_of_its_node() -> Steps<Fleet> {
    Steps::on(with_ceph_packages)
        .prepare(steps![deploy_ceph])
        .each(steps![
            upkeep::reads_a_bare_inf_and_keeps_a_portable_osd,
            upkeep::is_shown,
        ])
        .prepare(steps![database::start_the_database])
        .chain(steps![
            database::is_named_as_fragile,
            upkeep::is_in_the_console,
        ])
        .each(steps![database::waits_without_a_policy])
        .prepare(steps![database::turn_on_fencing])
        .each(steps![
            database::survives_a_power_cut,
            database::survives_a_partition,
            database::drill,
            upkeep::holds_back_a_reboot,
        ])
        .chain(steps![
            upkeep::evacuates_a_node,
            upkeep::keeps_the_last_three,
            upkeep::replaces_a_dead_node,
            upkeep::purges_a_dead_node,
            upkeep::holds_back_an_upgrade,
            database::no_row_is_lost,
        ])
}

fn deploy_ceph(fleet: &Fleet) -> Result<()> {
    let workers = Vec::from_iter(hosts(fleet, &CEPH_WORKERS)?.into_iter().cloned());
    ceph::deploy(fleet, fleet.node("n1")?, &workers)
}
