//! A plain PostgreSQL on a local volume keeps its rows through backups, crashes, and the loss of its machine and of the site.

mod crashes;
mod limits;
pub mod site;

use crate::support::backups::{Offsite, SECRET_KEY};
use crate::support::clusters::form_with_two_workers;
use crate::support::fleets::{CLUSTER, FORM, SOON, sh};
use crate::support::timing::timed;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::backups::DATABASE;
use quorate_tests::product::kubernetes::{self, field, kubectl};
use quorate_tests::{runner::Steps, steps};
use site::{DATA, await_ready, ensure_intact, exec, says, soon_says, start_writer, volume};

const STORAGE: &str = "storage: {local: {keepDeleted: 1m}}\n";

pub fn data_outlives_machines_and_the_site() -> Steps<Fleet> {
    Steps::on(a_new_cluster)
        .prepare(steps![one_field_gives_the_class, turn_backups_on])
        .each(steps![
            plans_name_the_volumes,
            a_failed_command_fails_the_backup,
            crashes::in_a_backup,
            crashes::in_a_restore,
            limits::a_pause_that_cannot_fit_fails_the_backup,
            limits::a_volume_threatens_etcds_disk,
            limits::a_restore_outlasts_a_stalled_etcd,
            deleted_data_stays_for_a_while,
        ])
        .chain(steps![
            the_site_is_lost,
            the_machine_is_replaced,
            the_machine_is_lost
        ])
}

/// A saved cluster would keep deleted data for hours, because its coordinator adds the time for which it was off to `keepDeleted`.
fn a_new_cluster() -> Result<Fleet> {
    form_with_two_workers()
}

/// The claim exists before the class does.
fn one_field_gives_the_class(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let images = tempfile::tempdir()?;
    kit::notes::pack_database(images.path())?;
    fleet.add_artifacts(images.path())?;
    fleet.add_artifacts(&kit::busybox_image()?)?;
    let text = fleet
        .applied()?
        .replacen("labels: {", "labels: {database: 'yes', ", 1);
    fleet.apply(&text, FORM)?;
    for objects in [
        DATABASE,
        include_str!("volumes/workloads.yaml"),
        include_str!("volumes/cache.yaml"),
    ] {
        kubernetes::apply(n1, &objects.replace("BUSYBOX", kit::BUSYBOX))?;
    }
    soon_says(
        fleet,
        "status",
        0,
        &["gets no volume", "storage: {local: {}}"],
    )?;
    fleet.apply(&(text + STORAGE), FORM)?;
    // The scheduler may otherwise try the pod again only after five minutes, as docs/volumes.md says.
    let has_class = "--for=jsonpath={.spec.storageClassName}=quorate-local";
    kubectl(n1, &["wait", has_class, "pvc/data-db-0"])?;
    kubectl(n1, &["delete", "pod/db-0"])?;
    timed("the database's start", || {
        await_ready(fleet, "statefulset/db")
    })?;
    exec(
        fleet,
        "db-0",
        "pgbench --initialize --scale=5 --quiet; psql -c 'CREATE TABLE rows (row bigint PRIMARY KEY)'",
    )?;
    await_ready(fleet, "deployment/files")?;
    exec(
        fleet,
        "deploy/files",
        "dd if=/dev/urandom of=/data/large bs=1M count=2; ln -s /etc/passwd /data/link",
    )?;
    soon_says(
        fleet,
        "volume list -o wide",
        0,
        &["StatefulSet default/db", "default/files uses 2"],
    )
}

fn turn_backups_on(fleet: &Fleet) -> Result<()> {
    let offsite = Offsite::start(fleet)?;
    offsite.create_bucket()?;
    let section = offsite.section(fleet, SECRET_KEY)?;
    let text = fleet.applied()?;
    let without = section.replacen('{', "{volumes: false, ", 1);
    fleet.apply(&format!("{text}{without}"), FORM)?;
    let left_out = ["data-db-0 is left out", "without the volumes"];
    soon_says(fleet, "status", 0, &left_out)?;
    fleet.apply(&(text + &section), FORM)?;
    eventually(2 * SOON, "the scheduled backups", || {
        let is_done = |claim| anyhow::Ok(volume(fleet, claim)?["newest_backup"].is_object());
        Ok((is_done(DATA)? && is_done("default/files")?).then_some(()))
    })
}

fn plans_name_the_volumes(fleet: &Fleet) -> Result<()> {
    says(
        fleet,
        "node remove w1 --yes",
        5,
        &["only copy", &format!("--lose-volume {DATA}")],
    )?;
    says(fleet, "node replace w1 --yes", 5, &["only copy"])?;
    says(
        fleet,
        "node remove w2 --dry-run",
        0,
        &["the data of default/files stays"],
    )?;
    says(
        fleet,
        "node reboot w1 --dry-run",
        0,
        &["StatefulSet default/db will be down"],
    )?;
    says(
        fleet,
        &format!("volume accept-empty {DATA} --yes"),
        5,
        &["not known to be missing"],
    )
}

fn a_failed_command_fails_the_backup(fleet: &Fleet) -> Result<()> {
    exec(fleet, "deploy/files", "touch /data/broken")?;
    says(
        fleet,
        "volume backup files",
        1,
        &["default/files has failed"],
    )?;
    soon_says(fleet, "status", 0, &["default/files has failed"])?;
    exec(fleet, "deploy/files", "rm /data/broken")?;
    says(fleet, "volume backup files", 0, &[])?;
    ensure!(!fleet.quorate(&["status"])?.contains("has failed"));
    Ok(())
}

fn deleted_data_stays_for_a_while(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let claim = "default/data-db-1";
    kubectl(n1, &["scale", "statefulset/db", "--replicas=2"])?;
    timed("a new volume", || {
        eventually(SOON, claim, || {
            Ok((volume(fleet, claim)?["state"] == "bound").then_some(()))
        })
    })?;
    kubectl(n1, &["scale", "statefulset/db", "--replicas=1"])?;
    kubectl(n1, &["delete", "pvc", "data-db-1", "--wait=false"])?;
    let line =
        eventually(2 * SOON, "the time of its deletion", || {
            Ok(Some(volume(fleet, claim)?)
                .filter(|line| line["kept_until_unix_ms"].as_i64() > Some(0)))
        })?;
    let host = site::host_of(fleet, claim)?;
    let path = line["path"].as_str().unwrap_or_default();
    ensure!(host.has(path)?, "{line}");
    eventually(3 * SOON, "its deletion", || {
        Ok((!host.has(path)? && !kubectl(n1, &["get", "pv"])?.contains(claim)).then_some(()))
    })
}

fn the_site_is_lost(fleet: &mut Fleet) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let files = |fleet: &Fleet| {
        exec(
            fleet,
            "deploy/files",
            "cd /data; cat dump; md5sum large; readlink link",
        )
    };
    let rows = site::back_up_under_writes(fleet)?;
    let before = files(fleet)?;
    offsite.with_backup(
        fleet,
        "backups verify",
        0,
        &[
            &format!("the data of {DATA}, from"),
            "the data of default/cache, because",
        ],
    )?;
    offsite.replace_machines(fleet)?;
    let words = crate::support::backups::restore("");
    offsite.with_backup(
        fleet,
        &words,
        0,
        &[
            "no data of default/cache",
            "the data of default/cache is missing",
        ],
    )?;

    ensure_intact(fleet, &rows)?;
    await_ready(fleet, "deployment/files")?;
    ensure!(files(fleet)? == before);
    let n1 = fleet.node("n1")?;
    says(
        fleet,
        "status",
        3,
        &["degraded", "accept-empty default/cache"],
    )?;
    ensure!(
        !n1.has("/opt/cache")?,
        "a pod has started on an empty volume"
    );
    says(
        fleet,
        &format!("volume accept-empty default/cache --cluster {CLUSTER} --yes"),
        0,
        &[],
    )?;
    await_ready(fleet, "deployment/cache")?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// The old machine keeps the data through its reset and a purge of the package.
fn the_machine_is_replaced(fleet: &mut Fleet) -> Result<()> {
    fleet.add(&["w3"])?;
    let writer = start_writer(fleet)?;
    let old = volume(fleet, DATA)?;
    says(
        fleet,
        "node replace w1 w3 --yes --progress plain",
        0,
        &["moves to w3"],
    )?;
    writer.await_write(2 * SOON)?;
    println!("writes paused for {:.0?}", writer.longest_gap());
    ensure!(field(fleet.node("n1")?, "pod/db-0", ".spec.nodeName")? == "w3");
    ensure_intact(fleet, &writer.rows())?;
    let w1 = fleet.node("w1")?;
    let path = old["path"].as_str().unwrap_or_default();
    sh(
        w1,
        &format!("dpkg --purge quorate-agent; test -s {path}/pg/PG_VERSION"),
    )?;
    w1.down()?;
    fleet.nodes.retain(|host| host.name() != "w1");
    Ok(())
}

fn the_machine_is_lost(fleet: &Fleet) -> Result<()> {
    let rows = site::back_up_under_writes(fleet)?;
    fleet.node("w3")?.power_cut()?;
    soon_says(
        fleet,
        "node remove w3 --dead --dry-run",
        5,
        &["only copy", "1 error"],
    )?;
    says(
        fleet,
        &format!("node remove w3 --dead --lose-volume {DATA} --yes"),
        0,
        &[],
    )?;
    soon_says(
        fleet,
        "status",
        3,
        &["is missing", "quorate volume restore"],
    )?;
    kubectl(fleet.node("n1")?, &["label", "node", "w2", "database=yes"])?;
    site::restore(fleet, "")?;
    ensure_intact(fleet, &rows)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}
