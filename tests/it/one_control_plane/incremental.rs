//! Backups in packs, to a directory: what they send, how they continue and heal, and that an application's volumes are of one instant.
//!
//! The namespace `default` has the application. Each other step has a namespace with one claim, so that no other backup affects it.

mod application;
mod damage;
mod interruptions;
mod packs;
mod tree;

use super::volumes::site::says;
use crate::support::fleets::{CLUSTER, FORM, kubernetes_fleet, sh};
use anyhow::{Context, Result, ensure};
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::{self, Store, reading};
use quorate_tests::{runner::Steps, steps};
use tree::{EXTRACTED, ensure_backed_up, extract, fill};

const CHANGES: Store = Store::alone("changes", "w1");
const READ: Store = Store::alone("read", "w1");
const STORES: [Store; 5] = [
    CHANGES,
    READ,
    interruptions::SENT,
    interruptions::RESTORED,
    damage::DAMAGED,
];
const MIB: u64 = 1 << 20;

pub fn backups_send_only_what_has_changed() -> Steps<Fleet> {
    Steps::on(|| kubernetes_fleet(&["n1", "w1"]))
        .prepare(steps![the_claims_are_backed_up])
        .each(steps![
            small_changes_send_little,
            files_are_listed_and_extracted,
            application::a_disk_that_is_nearly_full_is_backed_up,
            interruptions::a_backup_continues_after_its_order,
            interruptions::a_backup_continues_after_the_coordinator,
            interruptions::a_restore_continues,
            damage::damaged_packs_are_named_and_sent_again,
            application::every_named_file_outlives_the_site,
        ])
        .with_checkpoints()
}

fn the_claims_are_backed_up(fleet: &Fleet) -> Result<()> {
    backups::form(fleet, CLUSTER, &["w1"], "w1")?;
    STORES.iter().try_for_each(|store| store.create(fleet))?;
    application::deploy(fleet)?;
    STORES.iter().try_for_each(|it| it.await_pods(fleet))?;
    backups::turn_on(fleet, CLUSTER)
}

fn small_changes_send_little(fleet: &Fleet) -> Result<()> {
    const LITTLE: u64 = 8 * MIB;
    let sent_after = |script: &str| {
        CHANGES.sh(fleet, script)?;
        let backup = CHANGES.back_up(fleet)?;
        let sent = backup["sent_bytes"].as_u64().context("no sent_bytes")?;
        println!("{sent} bytes after: {script}");
        anyhow::Ok(sent)
    };
    let random = "head -c 128M /dev/urandom >large; mkdir many; head -c 32M /dev/urandom | split -a 3 -b 16K - many/";
    fill(fleet, CHANGES, random)?;
    ensure!((160 * MIB..160 * MIB + LITTLE).contains(&sent_after("true")?));
    ensure!(sent_after("true")? == 0);
    for script in [
        "mv many renamed",
        "{ head -c 1000000 large; echo inserted; tail -c +1000001 large; } >new; mv new large",
        "rm -r /var/lib/quorate-agent/backups/*",
        "seq 1000000 | sed 's/$/ is a line that compresses/' >text",
    ] {
        ensure!(sent_after(script)? < LITTLE, "too much after: {script}");
    }
    ensure_backed_up(fleet, CHANGES)
}

/// The coordinator is stopped, because the commands need only the location and the key.
fn files_are_listed_and_extracted(fleet: &Fleet) -> Result<()> {
    let script = "mkdir -p notes/empty other; echo first >'notes/with space'; echo second >other/unwanted
        chown 1234:5678 'notes/with space'; chmod 640 'notes/with space'; ln -s /etc/passwd notes/link
        truncate -s 64M other/sparse; echo end >>other/sparse";
    fill(fleet, READ, script)?;
    READ.back_up(fleet)?;
    sh(&fleet.coordinator, "systemctl stop quorate-coordinator")?;
    let read = read_files(fleet);
    sh(&fleet.coordinator, "systemctl start quorate-coordinator")?;
    fleet.wait_coordinator()?;
    fleet.wait_none_lost()?;
    read
}

fn read_files(fleet: &Fleet) -> Result<()> {
    let files = |path: &str| reading(&format!("backups files {}{path}", READ.claim()));
    let names = ["notes/with space", "notes/link", "other/unwanted"];
    says(fleet, &files(""), 0, &names)?;
    let line = files(" notes");
    let listed = fleet.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
    let listed = listed.or_fail(&line)?;
    let is_narrowed = listed.contains("with space") && !listed.contains("unwanted");
    ensure!(is_narrowed, "{listed}");
    let line = files(" absent");
    let refused = fleet.quorate_output(&Vec::from_iter(line.split(' ')), FORM)?;
    let is_named = !refused.success() && refused.stderr.contains("absent");
    ensure!(is_named, "{refused:?}");

    extract(fleet, &format!("{} notes", READ.claim()))?;
    let found = sh(
        &fleet.coordinator,
        &format!("cd {EXTRACTED}; ls; cat 'notes/with space'"),
    )?;
    ensure!(found == "notes\nfirst\n", "{found}");
    ensure_backed_up(fleet, READ)
}
