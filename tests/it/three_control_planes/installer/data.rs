//! A customer with one machine sets up backups in the console, undoes a failed migration, and then loses the machine.

use super::{Customer, FIRST_NOTE, HEADING};
use crate::support::backups::{LOCATION, Offsite, SECRET_KEY};
use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::vendor::{PASSWORD, Release, database, installer};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::steps;

const DIRECTORY: &str = "/srv/notes-data";
pub(super) const KEY: &str = "notes-backup-key.txt";
const LAST_NOTE: &str = "Written before the loss";

pub fn data_outlasts_a_migration_and_the_site() -> Steps<Customer> {
    Steps::on(|| Customer::on(Fleet::of_hosts(Lab::open()?, &["n1", "n2"])?))
        .prepare(steps![chooses_the_directory, sets_up_backups])
        .each(steps![tries_a_bucket])
        .chain(steps![
            undoes_a_migration,
            restores_with_a_later_file,
            updates_without_room
        ])
}

/// The lab's shared storage is a directory of the same disk, and no network share.
const COPIED: &str = "The directory is on this machine";

pub(super) fn location() -> String {
    format!("{}/backups", Lab::STORAGE)
}

fn writes(customer: &Customer, host: &str, note: &str) -> Result<()> {
    let at = customer.host(host)?.ip();
    customer.awaits_notes(at)?;
    customer.writes(&format!("http://{at}:30080/"), "1.0.0", note)
}

pub(super) fn chooses_the_directory(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::First)?;
    let n1 = customer.host("n1")?;
    let values = format!("heading: {HEADING}\ndatabase:\n  password: {PASSWORD}\n");
    n1.write("/root/settings.yaml", values, 0o600)?;
    let flags = "--licence vendor.licence --values /root/settings.yaml --yes";
    let line = format!("./{file} {flags} --data-directory {DIRECTORY}");
    ensure_says(&customer.types("n1", &line)?, 0, &[])?;
    sh(
        &n1,
        &format!("find {DIRECTORY} -name PG_VERSION | grep -q ."),
    )?;
    writes(customer, "n1", FIRST_NOTE)
}

fn sets_up_backups(customer: &Customer) -> Result<()> {
    let browser = customer.signs_in()?;
    let n1 = customer.host("n1")?;
    customer.page("no-backups", "#backups", "has no backup")?;
    browser.click("Set up backups")?;
    browser.fill("location", &location())?;
    browser.click("Test the location")?;
    customer.page("no-directory", "main .bad", "No such file")?;
    sh(&n1, &format!("mkdir -m 777 {}", location()))?;
    browser.click("Test the location")?;
    customer.page("own-disk", "main .bad", "own disk")?;
    browser.click(COPIED)?;
    browser.click("Test the location")?;
    let key = String::from_utf8(browser.downloaded(KEY)?)?;
    let status = n1.run(["quorate", "application", "status"])?;
    ensure!(
        !status.printed().contains(&location()),
        "they are on already"
    );
    browser.click("I have the key")?;
    browser.click("Turn on backups")?;
    browser.shows("#backups", "Newest backup", FORM)?;
    customer.page("backups", "#volumes", "notes/")?;

    let secret = key.lines().last().context("the key is empty")?;
    let search = format!(
        "(quorate audit; quorate cluster export notes; journalctl --no-pager) >/root/seen
        grep -rlF {secret} /root/seen /etc/quorate /var/lib/quorate/store {} || true",
        location()
    );
    let found = sh(&n1, &search)?;
    ensure!(found.trim().is_empty(), "the key is in {found}");
    Ok(std::fs::write(customer.lab().storage().join(KEY), key)?)
}

/// The first secret key is wrong. Afterwards the backups go to the directory again.
fn tries_a_bucket(customer: &Customer) -> Result<()> {
    let offsite = Offsite::start(&customer.fleet)?;
    offsite.create_bucket()?;
    let browser = customer.signs_in()?;
    browser.open("/application/backups")?;
    browser.fill("location", LOCATION)?;
    browser.fill("endpoint", &offsite.endpoint())?;
    browser.fill("access_key_id", "quorate")?;
    browser.fill("secret_access_key", "wrong")?;
    browser.fill("ca_pem", &offsite.ca()?)?;
    browser.click("Save")?;
    customer.page("wrong-secret", "main .bad", "SignatureDoesNotMatch")?;
    browser.fill("secret_access_key", SECRET_KEY)?;
    browser.click("Save")?;
    browser.shows("#backups", LOCATION, FORM)?;
    eventually(FORM, "the data in the bucket", || {
        let listed = offsite.curl("", "backups?prefix=site-a%2Fnotes%2Fsites")?;
        Ok(listed.contains("/points/").then_some(()))
    })?;
    browser.open("/clusters/notes")?;
    customer.page("cluster-volumes", "#volumes", "notes/")?;

    browser.open("/application/backups")?;
    let shown = customer.page("bucket", "#backups", LOCATION)?;
    ensure!(!shown.contains(SECRET_KEY), "it shows the secret key");
    browser.fill("location", &location())?;
    browser.click(COPIED)?;
    browser.click("Save")?;
    browser.shows("#backups", &location(), FORM)?;
    offsite.host.down()
}

/// The second attempt copies the damaged data, which must not become the default.
fn undoes_a_migration(customer: &Customer) -> Result<()> {
    let file = installer(customer.lab(), Release::Damaging)?;
    let n1 = customer.host("n1")?;
    for offer in ["application revert-data", "a newer copy"] {
        customer.is_refused("n1", &format!("./{file} --yes"), offer)?;
    }
    ensure!(
        database::notes(&n1).is_err(),
        "the migration has done no damage"
    );
    for command in ["application revert-data", "volume revert"] {
        let plan = customer.types("n1", &format!("quorate {command} --dry-run"))?;
        ensure_says(&plan, 0, &["is lost"])?;
    }

    let browser = customer.signs_in()?;
    browser.click("Review the return")?;
    customer.page("revert-data", "#plan", "is lost")?;
    browser.fill("typed", "notes")?;
    browser.click("Return to the earlier data")?;
    let notes = eventually(FORM, "the earlier data", || database::notes(&n1).map(Some))?;
    ensure!(notes == [FIRST_NOTE], "{notes:?}");
    database::check(&n1)?;
    writes(customer, "n1", LAST_NOTE)?;
    customer.is_refused("n1", "quorate application revert-data --yes", "has no copy")
}

/// The new machine has another name and another address. The file is that of the failed update, so the images come from the backup.
fn restores_with_a_later_file(customer: &Customer) -> Result<()> {
    let n1 = customer.host("n1")?;
    let n2 = customer.host("n2")?;
    let notes = database::notes(&n1)?;
    let noted_ms: i64 = sh(&n1, "date +%s%3N")?.trim().parse()?;
    customer.signs_in()?.open("/application/backups")?;
    customer.browser.click("Back up now")?;
    // The return to the earlier data has led to a restore point too, which may be written later and lack the last note.
    eventually(FORM, "the backup", || {
        let status = n1.run(["quorate", "application", "status", "-o", "json"])?;
        let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
        let backups = &status["backups"];
        let oldest_data_ms = backups["newest_unix_ms"].as_i64();
        ensure!(oldest_data_ms > Some(noted_ms), "{backups}");
        Ok(Some(()))
    })?;
    n1.down()?;

    let flags = format!("--restore-from {} --identity {KEY} --yes", location());
    let file = installer(customer.lab(), Release::Damaging)?;
    let restored = customer.types("n2", &format!("./{file} {flags}"))?;
    ensure_says(
        &restored,
        0,
        &[
            "n2 takes the place of n1",
            "starting Kubernetes",
            "Version 1.0.0 runs. To update to 1.0.3",
        ],
    )?;
    for for_operators in ["cluster file", "add-on manifests"] {
        ensure!(
            !restored.printed().contains(for_operators),
            "{for_operators}"
        );
    }
    let back = eventually(FORM, "the notes", || database::notes(&n2).map(Some))?;
    ensure!(back == notes, "{back:?} remain of {notes:?}");
    eventually(SOON, "the application's status", || {
        let status = n2.run(["quorate", "application", "status"])?;
        ensure_says(&status, 0, &["Smith & <Sons>", &location()]).map(Some)
    })?;
    writes(customer, "n2", "Written after the restore")
}

/// The volumes get a disk of which a quarter is free. The update goes on only if that is accepted, and offers no copy when it has failed.
fn updates_without_room(customer: &Customer) -> Result<()> {
    let n2 = customer.host("n2")?;
    // The command waits for a running backup, under which the volumes must not move.
    let shrink = format!(
        "quorate volume backup; mount -t tmpfs small /mnt; cp -a {DIRECTORY}/. /mnt
        mount -o remount,size=$(($(du -sm /mnt | cut -f1) * 4 / 3))m /mnt; mount --bind /mnt {DIRECTORY}"
    );
    sh(&n2, &shrink)?;
    let file = installer(customer.lab(), Release::Damaging)?;
    let line = format!("./{file} --yes --accept-no-backup");
    let stopped = customer.types("n2", &line)?;
    let has_stopped = stopped.status != 0 && stopped.printed().contains("--accept-no-copy");
    ensure!(has_stopped, "{}", stopped.printed());
    database::notes(&n2)?;
    let update = customer.types("n2", &format!("{line} --accept-no-copy"))?;
    ensure_says(&update, 1, &["no local copy", "room"])?;
    ensure!(!update.printed().contains("revert-data"));
    Ok(())
}
