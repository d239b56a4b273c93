//! Backups to a directory and to a bucket, and the loss of the site.

use crate::support::backups::{KEY_FILE, LOCATION, Offsite, SECRET_KEY, back_up};
use crate::support::expect::{ensure_says, ensure_voters, says};
use crate::support::fleets::{CLUSTER, FORM, SOON, etcd_fleet, hosts, sh, without_node};
use crate::support::repair::named;
use anyhow::{Context, Result, ensure};
use quorate_tests::product::{Fleet, etcd, file};

const MEMBERS: [&str; 2] = ["n1", "n2"];

pub fn a_cluster_and_its_coordinator_return_from_a_bucket() -> Result<()> {
    let mut fleet = etcd_fleet(&MEMBERS)?;
    let offsite = Offsite::start(&fleet)?;
    let text = file::etcd(CLUSTER, &hosts(&fleet, &MEMBERS)?, None);
    to_a_directory(&fleet, &offsite, &text)?;

    offsite.create_bucket()?;
    fleet.apply(
        &(text.clone() + &offsite.section(&fleet, "a-wrong-key")?),
        FORM,
    )?;
    named(&fleet, &["cannot list backups", "SignatureDoesNotMatch"])?;
    let metrics = fleet
        .coordinator
        .ok(["curl", "-sSf", "http://127.0.0.1:7446/metrics"])?;
    ensure!(
        metrics.contains("quorate_backup_failing{cluster=\"prod\"} 1"),
        "{metrics}"
    );
    fleet.apply(&(text + &offsite.section(&fleet, SECRET_KEY)?), FORM)?;
    etcd::put(fleet.node("n1")?, None, "/app/key", "from before the loss")?;
    fleet.quorate(&["certificates", "rotate", "--yes"])?;
    let id = back_up(&fleet)?;
    ensure_says(
        &offsite.quorate(&fleet, &format!("snapshot list --from {LOCATION}"))?,
        0,
        &[&id],
    )?;
    offsite.curl(
        "-o /root/archive",
        &format!("{}points/{id}.tar.zst.age", offsite.site_folder()?),
    )?;
    offsite.host.install_folder(&fleet.lab.debs(&["zstd"])?)?;
    let names = sh(
        &offsite.host,
        &format!("age --decrypt -i {KEY_FILE} /root/archive | zstd -d | tar -t"),
    )?;
    ensure!(
        names.lines().eq([
            "coordinator.backup",
            "cluster.yaml",
            "attachments.json",
            "files.json",
            "keys/ca.crt",
            "keys/ca.key",
            "keys/quorate-next-keys.json",
            "snapshot.db"
        ]),
        "{names}"
    );
    ensure!(
        !fleet
            .coordinator
            .ok(["journalctl", "-u", "quorate-coordinator"])?
            .contains(SECRET_KEY)
    );
    offsite.with_backup(
        &fleet,
        "cluster restore prod --yes",
        5,
        &["the cluster still exists on n1"],
    )?;

    let ca = |fleet: &Fleet| fleet.node("n2")?.read("/etc/quorate/etcd/pki/ca.crt");
    let before = ca(&fleet)?;
    offsite.rebuild(&mut fleet, "")?;
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    ensure!(
        ca(&fleet)? == before
            && etcd::get(fleet.node("n2")?, None, "/app/key")?.trim() == "from before the loss"
    );
    the_new_site_has_a_history_of_its_own(&fleet, &offsite, &id)?;
    onto_one_machine(&fleet, &offsite, &id)
}

fn the_new_site_has_a_history_of_its_own(fleet: &Fleet, offsite: &Offsite, id: &str) -> Result<()> {
    let own = back_up(fleet)?;
    let listed = offsite.quorate(fleet, &format!("backups list --from {LOCATION} -o json"))?;
    let listed: serde_json::Value = serde_json::from_str(&listed.or_fail("backups list")?)?;
    let points = listed["points"].as_array().context("no points")?;
    let lost = points.iter().find(|point| point["id"] == id);
    let is_apart = lost.is_some_and(|lost| lost["site"] != points[0]["site"]);
    ensure!(points[0]["id"] == own && is_apart, "{listed}");
    Ok(())
}

/// The same machines start over from an older backup, with a file that lacks the first node and the file that it references.
fn onto_one_machine(fleet: &Fleet, offsite: &Offsite, id: &str) -> Result<()> {
    let file = fleet.write_file(
        "smaller.yaml",
        &without_node(&fleet.quorate(&["cluster", "export"])?, "n1"),
    )?;
    etcd::put(fleet.node("n2")?, None, "/app/key", "later")?;
    fleet.quorate(&["cluster", "forget", CLUSTER, "--reset", "--yes"])?;
    offsite.with_backup(
        fleet,
        &format!("cluster restore prod --yes --backup {id} -f {file}"),
        0,
        &[],
    )?;
    ensure!(etcd::get(fleet.node("n2")?, None, "/app/key")?.trim() == "from before the loss");
    // The backup is from the pause of a rotation, of which the coordinator had no record left.
    fleet.quorate(&["certificates", "rotate", "--complete", "--yes"])?;
    let cas = fleet
        .node("n2")?
        .read_text("/etc/quorate/etcd/pki/ca.crt")?;
    ensure!(cas.matches("BEGIN").count() == 1, "{cas}");
    ensure_voters(fleet.node("n2")?, &["n2"])
}

fn to_a_directory(fleet: &Fleet, offsite: &Offsite, text: &str) -> Result<()> {
    sh(
        &fleet.coordinator,
        "install -d -g quorate -m 770 /mnt/backups",
    )?;
    let file = |more: &str| {
        let recipient = &offsite.recipient;
        format!("{text}backups: {{location: /mnt/backups, recipient: {recipient}{more}}}\n")
    };
    let on_own_disk = fleet.write_file("own-disk.yaml", &file(""))?;
    says(
        fleet,
        &format!("apply -f {on_own_disk} --yes"),
        5,
        &["own disk"],
    )?;
    fleet.apply(&file(", copiedElsewhere: true"), FORM)?;
    etcd::put(fleet.node("n1")?, None, "/app/key", "first")?;
    back_up(fleet)?;
    // What a leader with another user ID leaves behind.
    sh(
        &fleet.coordinator,
        "cd /mnt/backups; chown -R 4321:4321 prod; systemctl restart quorate-coordinator",
    )?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    let id = back_up(fleet)?;
    let verify = format!("snapshot verify --from /mnt/backups --identity {KEY_FILE}");
    ensure_says(
        &offsite.quorate(fleet, &verify)?,
        0,
        &[&id, "app/", "Objects: 1"],
    )?;
    sh(
        &fleet.coordinator,
        &format!("truncate -s -2000 /mnt/backups/prod/sites/*/points/{id}.tar.zst.age"),
    )?;
    ensure_says(
        &offsite.quorate(fleet, &verify)?,
        1,
        &["the backup is damaged"],
    )?;
    says(fleet, "snapshot verify", 0, &["Objects: 1"])
}
